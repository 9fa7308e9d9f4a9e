/** A large snapshot of the store is taken and restored in steps, as the state of one index. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { put, run } from '../../../../test/harness/store-requests.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { snapshotPause } from '../../src/consensus/state-machine/index.ts'
import { openStore } from '../../src/index.ts'
import { StoreMachine } from '../../src/store/machine/index.ts'

test('many leases are written and read in steps, while readers see the old state', () => {
  const [large, other] = [new StoreMachine(), new StoreMachine()]
  for (let id = 1n; id <= 10_000n; id++)
    run(large, { kind: 'grantLease', leaseId: id, ttlSeconds: 5 })
  run(large, put('a', '', { leaseId: 7n }), put('b'))
  run(other, put('old'))
  const chunks = large.snapshot()
  run(large, { kind: 'revokeLease', leaseId: 7n, term: null })
  const taken = [...chunks]
  expect(taken.filter((chunk) => chunk === snapshotPause).length).toBeGreaterThan(1)
  const before = other.describe()
  const seen = Array.from(other.restoreInSteps(taken), () => other.describe())
  expect(seen.length).toBeGreaterThan(3)
  expect(seen).toEqual(seen.map(() => before))
  expect(other.describe()).toMatchObject({ keys: 2, leases: 10_000 })
})

test('a leader that still restores a snapshot ends no lease, since it cannot renew any', () => {
  const [source, leader] = [new StoreMachine(), new StoreMachine()]
  for (let id = 1n; id <= 10_000n; id++)
    run(source, { kind: 'grantLease', leaseId: id, ttlSeconds: 5 })
  run(leader, { kind: 'grantLease', leaseId: 1n, ttlSeconds: 5 })
  const steps = leader.restoreInSteps([...source.snapshot()])
  steps.next()
  leader.lead(2)
  const endedFrom = (startMs: number) =>
    Array.from({ length: 40 }, (_, tick) => leader.tick(startMs + 250 * tick)).flat()
  expect(endedFrom(0)).toEqual([])
  Array.from(steps)
  expect(endedFrom(10_000)).toContainEqual({ kind: 'revokeLease', leaseId: 1n, term: 2 })
})

test('a follower restores a received snapshot over several turns, and then goes on', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-snapshot-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const ports = await freePorts(3)
  const servers = ['a', 'b', 'c'].map((id, at) => `${id}=127.0.0.1:${ports[at]}`).join()
  const open = async (id: string) => {
    const place = { id, servers, dataDir: join(directory, id), bootstrap: true }
    const trimming = { snapshots: { logEntriesMax: 5 }, raft: { trailingEntriesMax: 0 } }
    const store = await openStore({ ...place, ...trimming, timeoutMs: 60_000 })
    onTestFinished(() => store.close())
    return store
  }
  const [a, b, away] = await Promise.all([open('a'), open('b'), open('c')])
  await away.put('first', 0)
  await away.close()
  const value = 'v'.repeat(20_000)
  for (let round = 0; round < 4; round++) {
    await Promise.all(Array.from({ length: 100 }, (_, at) => a.put(`${round}/${at}`, value)))
  }
  const lastLogIndex = Math.max(...[a, b].map(({ server }) => server.status().lastLogIndex))
  // A leader keeps the log for a follower that has only just gone silent. It may even have begun to
  // send an earlier, small snapshot. Neither holds once the large entries have left the log.
  const haveLeft = async () => {
    await a.put('last', 0)
    return [a, b].every(({ server }) => server.status().firstLogIndex > lastLogIndex)
  }
  await waitFor('the large entries have left the logs', haveLeft, 120_000, 100)
  const last = await a.put('last', 1)
  const keysMeanwhile: unknown[] = []
  const { restoreInSteps } = StoreMachine.prototype
  const spy = vi.spyOn(StoreMachine.prototype, 'restoreInSteps')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(function* (this: StoreMachine, chunks) {
    for (const _ of restoreInSteps.call(this, chunks)) {
      const nextTurn = setImmediate(() => keysMeanwhile.push(this.describe().keys))
      yield
      clearImmediate(nextTurn)
    }
  })
  const { server } = await open('c')
  await waitFor('the follower catches up', () => server.status().machine.revision === last.revision)
  expect(keysMeanwhile.length).toBeGreaterThan(1)
  expect(Math.max(...(keysMeanwhile as number[]))).toBeLessThanOrEqual(1)
  expect(server.status().machine.keys).toBe(402)
})
