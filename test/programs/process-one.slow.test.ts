/** As process 1 of a container, a program receives only the signals that it handles. */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { Program } from '../harness/running.ts'

const flags = ['--user', '--map-root-user', '--pid', '--fork', '--kill-child']
const hasNamespaces = spawnSync('unshare', [...flags, 'true']).status === 0

/** Sends a signal to a process 1 that has just begun to load, and returns its exit status. */
async function statusAfter(signal: string, handler = ''): Promise<number | null> {
  const source = `
    import { load } from './load.js'
    load('commands.js')
    ${handler}
    process.kill(process.pid, '${signal}')
    setInterval(() => {}, 1000)`
  const command = ['unshare', ...flags, process.execPath, '--input-type=module', '-e', source]
  const cwd = fileURLToPath(new URL('../../bin', import.meta.url))
  const program = new Program(command, { cwd })
  onTestFinished(async () => void (await program.kill()))
  return (await program.ended).status
}

test('a signal ends a program that is still loading', async ({ skip }) => {
  skip(!hasNamespaces, 'needs PID namespaces')
  expect(await statusAfter('SIGTERM')).toBe(143)
  expect(await statusAfter('SIGINT')).toBe(130)
})

test('a program with a handler decides itself how it ends', async ({ skip }) => {
  skip(!hasNamespaces, 'needs PID namespaces')
  const handler = "process.once('SIGTERM', () => setImmediate(() => process.exit(7)))"
  expect(await statusAfter('SIGTERM', handler)).toBe(7)
})
