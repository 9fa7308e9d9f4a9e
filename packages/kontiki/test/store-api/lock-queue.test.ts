/** The queue of a lock when its store skips revisions, as after a restore or a recovery. */
import { expect, onTestFinished, test } from 'vitest'
import { noBytes, utf8Encode } from '../../src/base/bytes.ts'
import { readStoreSnapshot, writeStoreSnapshot } from '../../src/store/index.ts'
import { LockQueue } from '../../src/store-api/lock-queue.ts'
import { openStoreMember } from '../../src/store-api/open-store.ts'

test.each([
  ['keeps its place after a compaction', 0, true],
  ['loses its place after a first recovery', 1_798_255_412_345_000, false],
  ['loses its place after a recovery that follows another by a minute', 60_000_000, false],
])('a waiting candidate %s', async (_, skipped, hasTurn) => {
  const member = await openStoreMember({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  onTestFinished(() => member.close())
  const queue = new LockQueue(member, utf8Encode('lock'))
  const [holder, waiter] = [await member.lease('1m', {}), await member.lease('1m', {})]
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
