/** The example with three processes in examples/replica, and the types of both examples there. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { installProject } from '../harness/packed-project.ts'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { root } from '../tidy/tree.ts'

const checking = `
  import { checkStorage } from 'kontiki/replica'
  import { sqliteStorage } from './processes/sqlite-storage.ts'
  await checkStorage((name) => sqliteStorage(name + '.db'))`

test('three processes share a counter over SQLite and WebSockets', async ({ skip }) => {
  skip(Number.parseInt(process.versions.node, 10) < 24, 'the example needs Node 24')
  const cwd = await installProject(join(root, 'examples/replica'))
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true, maxRetries: 5 }))
  const ports = await freePorts(3)
  const env = { PORTS: ports.join(), npm_config_local_prefix: undefined }
  const node = (...args: string[]) => new Program([process.execPath, ...args], { cwd, env })
  const start = (number: number) => node('processes/main.ts', String(number))
  expect(await new Program(['npm', 'run', 'check'], { cwd, env }).ended).toMatchObject({
    status: 0,
  })
  expect(await node('--input-type=module', '-e', checking).ended).toMatchObject({ status: 0 })

  const members = [0, 1, 2].map(start)
  const member = (number: number) => members[number % 3] as Program
  const [, port] = await member(0).shows(/the leader is ws:.*:(\d+)/)
  member(0).type('5')
  await member(0).shows(/the counter is 5/)
  const second = await start(0).ended
  expect(second.stderr).toContain('database is locked')

  const leader = ports.indexOf(Number(port))
  await member(leader).kill()
  member(leader + 1).type('2')
  await member(leader + 1).shows(/the counter is 7/)

  await Promise.all(members.map((one) => one.kill()))
  const restarted = [0, 1, 2].map(start)
  await waitFor('all have a leader', () => restarted.every((one) => /is ws:/.test(one.stdout)))
  for (const one of restarted) one.type('')
  await Promise.all(restarted.map((one) => one.shows(/the counter is 7/)))
  for (const one of restarted) one.child.stdin?.end()
  for (const one of restarted) expect(await one.end()).toMatchObject({ status: 0 })
})
