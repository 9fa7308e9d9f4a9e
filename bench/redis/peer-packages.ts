/** The packages of other systems in `bench/peers`, which are installed at their first use. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'

const folderOf = (peer: string): URL => new URL(`../peers/${peer}/`, import.meta.url)

export function installPeer(peer: string): void {
  if (existsSync(new URL('node_modules', folderOf(peer)))) return
  execFileSync('npm', ['ci', '--ignore-scripts'], { cwd: folderOf(peer) })
}

export function loadFromPeer(peer: string, name: string) {
  return createRequire(folderOf(peer))(name)
}
