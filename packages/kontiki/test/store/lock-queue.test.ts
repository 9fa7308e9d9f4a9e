/** The queue of a lock among other keys, and when its store skips revisions after a restore. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { noBytes, utf8Encode } from '../../src/base/bytes.ts'
import { type EnteredPlace, LockQueue } from '../../src/store/locks/lock-queue.ts'
import { readStoreSnapshot, writeStoreSnapshot } from '../../src/store/machine/index.ts'
import { openStoreMember } from '../../src/store/open-store/open-store.ts'
import { StoreError } from '../../src/store/protocol/errors.ts'
import { putOf } from '../../src/store/protocol/requests.ts'

test.each([
  ['keeps its place after a compaction', 0, true],
  ['keeps its place during many ordinary writes', 100_000, true],
  ['loses its place after a first recovery', 1_798_255_412_345_000, false],
  ['loses its place after a recovery that follows another by a minute', 60_000_000, false],
])('a waiting candidate %s', async (_, skipped, hasTurn) => {
  const member = await openStoreMember({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  onTestFinished(() => member.close())
  const queue = new LockQueue(member, utf8Encode('lock'))
  const [holder, waiter] = [await member.leases.open('1m', {}), await member.leases.open('1m', {})]
  await queue.enter(holder.id, noBytes, {})
  const place = await queue.enter(waiter.id, noBytes, {})
  const { header, entries } = readStoreSnapshot([...member.machine.snapshot()])
  const revision = header.revision + skipped
  const raised = { ...header, revision, compactRevision: revision }
  member.machine.restore(writeStoreSnapshot(raised, entries))
  const turn = queue.waitForTurn(place, waiter.signal)
  await holder.close()
  expect((await turn) !== null).toBe(hasTurn)
})

test("etcd's rule also waits for data, with a warning, and the library's does not", async () => {
  const warnings = collectWarnings()
  const member = await openStoreMember({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  onTestFinished(() => member.close())
  const name = utf8Encode('shared')
  const [ofEtcd, own] = [new LockQueue(member, name), new LockQueue(member, name, 'candidates')]
  await member.writes.put(putOf(utf8Encode('shared/\u001b[2J'), noBytes, 0n))
  const [first, second] = [await member.leases.open('1m', {}), await member.leases.open('1m', {})]
  const place = await ofEtcd.enter(first.id, noBytes, {})
  expect(place.isFirst).toBe(false)
  expect(warnings).toContainEqual(expect.stringContaining("waits for the key 'shared/\\x1B[2J'"))
  expect((await own.holder({})).entry?.key).toEqual(place.key)
  const candidate = { leaseId: second.id, value: noBytes, ifFree: false }
  const places = (await LockQueue.enterAll([own], candidate, {})) as Map<LockQueue, EnteredPlace>
  expect(places.get(own)?.isFirst).toBe(false)
})

test('a search among data is repeated after a compaction, but only once', async () => {
  const member = await openStoreMember({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  onTestFinished(() => member.close())
  const queue = new LockQueue(member, utf8Encode('shared'), 'candidates')
  await member.writes.put(putOf(utf8Encode('shared/data'), noBytes, 0n))
  const { key } = await queue.enter((await member.leases.open('1m', {})).id, noBytes, {})
  const compacted = (): never => {
    throw new StoreError('compacted')
  }
  const search = vi.spyOn(member, 'entries').mockImplementationOnce(compacted)
  expect((await queue.holder({})).entry?.key).toEqual(key)
  search.mockImplementationOnce(compacted).mockImplementationOnce(compacted)
  await expect(queue.holder({})).rejects.toMatchObject({ code: 'compacted' })
})
