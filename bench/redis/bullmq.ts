/** BullMQ, which is installed at its first use. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'

const folder = new URL('../peers/bullmq/', import.meta.url)

export function installBullMq(): void {
  if (existsSync(new URL('node_modules', folder))) return
  execFileSync('npm', ['ci', '--ignore-scripts'], { cwd: folder })
}

export function loadBullMq() {
  return createRequire(folder)('bullmq')
}
