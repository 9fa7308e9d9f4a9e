/**
 * `kontiki member` and `kontiki transfer` with real server processes. The effects of each request
 * are tested in packages/kontiki/test/api/admin.test.ts.
 */
import { fileURLToPath } from 'node:url'
import type { MembersAnswer } from 'kontiki'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Ended, type Program, runNode } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { Store } from '../store.ts'

let store: Store
beforeEach(async () => {
  store = await Store.make()
})
afterEach(() => store.remove())

function member(...args: readonly string[]): Promise<Ended> {
  return store.run(['member', ...args])
}

async function members(): Promise<MembersAnswer> {
  const { stdout } = await member('list', '--json')
  return JSON.parse(stdout) as MembersAnswer
}

/** A server that waits to be added, with its own address. */
async function join(name: string): Promise<[string, Program]> {
  const [port] = await freePorts(1)
  const place = `${name}=127.0.0.1:${port}`
  const args = ['serve', '--id', name, '--servers', place, '--data-dir', `data-${name}`, '--join']
  const run = store.workplace.start(args)
  await run.says(/listening on .*: d, waiting to be added \(kontiki member add\), data in data-d/)
  return [place, run]
}

describe('kontiki member', () => {
  test('shows the members, adds a server, transfers leadership, and removes a server', async () => {
    await store.startAll()
    const [place, d] = await join('d')
    const added = await member('add', place)
    expect(added).toMatchObject({ status: 0 })
    expect(added.stderr).toMatch(/^kontiki member add: adds d as a learner$/m)
    expect(added.stderr).toMatch(/^kontiki member add: gives d a vote$/m)
    expect(added.stdout).toMatch(/^server +address +part +entries +lag +answered$/m)
    expect(added.stdout).toMatch(/^d +127\.0\.0\.1:\d+ +voter +\d+ +\d+ +just now$/m)
    expect(added.stdout).toMatch(/^[abc] +\S+ +voter, leads +\d+ +0$/m)

    const passed = await store.run(['transfer', 'd', '--json'])
    expect(JSON.parse(passed.stdout)).toMatchObject({ leaderId: 'd' })

    const taken = await store.run(['snapshot', 'b', '--json'])
    expect(JSON.parse(taken.stdout)).toMatchObject({ id: 'b', snapshotIndex: expect.any(Number) })

    const removed = await member('remove', 'd', '--json')
    expect(removed.stderr).toContain('kontiki member remove: has d hand over the leadership\n')
    const { leaderId, members: left } = JSON.parse(removed.stdout) as MembersAnswer
    expect(left.map(({ id }) => id).sort()).toEqual(['a', 'b', 'c'])
    expect(leaderId).not.toBe('d')
    await d.says(/this server was removed from the cluster by entry \d+, and can be stopped/)
    d.child.kill('SIGTERM')
    expect((await d.ended).status).toBe(0)
  })

  test('snapshot tries each server, also after one has failed', async () => {
    const { status, stderr } = await store.run(['snapshot', '--timeout', '100ms'])
    expect(stderr.match(/(?<=^kontiki snapshot: )\w(?=: )/gm)).toEqual(['a', 'b', 'c'])
    expect(status).toBe(1)
  })

  test('replaces a dead server', async () => {
    await store.startAll()
    const { leaderId } = await members()
    await store.kill(leaderId)
    const [place] = await join('d')
    expect(await member('replace', leaderId, place)).toMatchObject({ status: 0 })
    const { members: now } = await members()
    expect(now.map(({ id }) => id)).not.toContain(leaderId)
    expect(now.find(({ id }) => id === 'd')).toMatchObject({ part: 'voter' })
  })

  test('fails in one line with status 1', async () => {
    await store.startAll()
    expect(await member('promote', 'x')).toMatchObject({
      status: 1,
      stdout: '',
      // A new leader first reports what it waits for.
      stderr: expect.stringMatching(
        /^(.* waits for .*\n)*kontiki member: x is not a member: the members are .*\n$/,
      ),
    })
    expect(await member('remove', 'x')).toMatchObject({
      status: 1,
      stdout: '',
      stderr: expect.stringMatching(/^kontiki member: x is not a member: the members are .*$/m),
    })
  })

  test('reports why a request is impossible without a leader', async () => {
    await store.startAll()
    await store.leader()
    await Promise.all(['a', 'b', 'c'].map((name) => store.kill(name)))
    await store.start('a')
    const { status, stderr } = await member('list', '--timeout', '1s')
    expect(status).toBe(1)
    expect(stderr).toMatch(/^kontiki member: .* within 1000 ms .*leader unknown.*\n$/)
  })
})

test('a cluster is replaced, server by server, and no write fails', async () => {
  const script = fileURLToPath(
    new URL('../../../../test/rigs/replace-cluster.mjs', import.meta.url),
  )
  const { status, stdout, stderr } = await runNode([script, '--json'])
  expect(stderr).toBe('')
  const report = JSON.parse(stdout)
  expect(report).toMatchObject({ voters: ['d', 'e', 'f'], failed: [], gapMaxMs: 1600 })
  // The test does not check how long a client waited: on a busy machine a leader may lose its
  // leadership in any case. The script's exit status reports it.
  expect(status).toBe(report.longestMs > report.gapMaxMs ? 1 : 0)
})
