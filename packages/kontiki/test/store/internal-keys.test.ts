/** Which keys belong to locks, elections and tasks, and what a lock's key says about its holder. */
import { expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { jsonCodec } from '../../src/consensus/state-machine/index.ts'
import { openStore } from '../../src/index.ts'
import { isInternal, mayBeCandidate } from '../../src/store/connection/internal-keys.ts'
import { decodeHolder, encodeHolder, ownLockHolder } from '../../src/store/locks/holder.ts'
import { lockLeaseId } from '../../src/store/machine/index.ts'

const other = 0x2d8257079fa1bc0dn
const own = lockLeaseId(other)

test.each([
  ['a lock', `a/${own.toString(16)}`, own, '{"host":"h","pid":1}', true],
  ['a candidate whose name is JSON', `a/${own.toString(16)}`, own, '7', true],
  ["a lock of etcd's clients", 'a/2d8257079fa1bc0d', other, '', true],
  ['a lock with a negative lease', 'a/-2d8257079fa1bc0d', -other, '', true],
  ["a candidate of etcd's clients", 'a/2d8257079fa1bc0d', other, 'worker 7', true],
  ['the record of a task', 'every/cleanup', 0n, '"2026-01-01T00:00:00.000Z"', true],
  ['data that is named after its lease', 'a/2d8257079fa1bc0d', other, '"10.0.0.7"', false],
  ['data with another lease', 'a/2d8257079fa1bc0d', other + 2n, '', false],
  ['data without a lease', 'a/0', 0n, '', false],
  ['data that begins like a task', 'everyone', 0n, '1', false],
])('%s', (_, name, leaseId, value, expected) => {
  const key = utf8Encode(name)
  expect(isInternal({ key, leaseId, value: utf8Encode(value) }, jsonCodec())).toBe(expected)
  expect(mayBeCandidate(key)).toBe(name.length > 16)
})

test('a holder has a host and a process, and a member if the process runs one', () => {
  const runtime = { instance: { host: 'web-1', pid: 41 }, now: () => 0 }
  const holderFor = (name: string) => decodeHolder(encodeHolder(ownLockHolder({ name, runtime })))
  expect(holderFor('a')).toEqual({ host: 'web-1', pid: 41, member: 'a' })
  expect(holderFor('a:41')).toEqual({ host: 'web-1', pid: 41, member: 'a' })
  expect(holderFor('web-1:41')).toEqual({ host: 'web-1', pid: 41 })
})

test.each(['', 'a', 'null', '7', '{"host":1,"pid":1}', '{"host":"h"}'])(
  'the value %j is no holder',
  (value) => expect(decodeHolder(utf8Encode(value))).toBeNull(),
)

test('with internal, a value that the codec rejects is reported as text', async () => {
  await using store = await openStore({ storage: 'memory' })
  const [keys, settings] = [{ prefix: '' }, { internal: true }]
  const watch = store.watch(keys, settings)
  await store.election('leader').campaign({ candidate: 'worker 7' })
  const entry = { value: 'worker 7' }
  expect((await store.entries(keys, settings).next()).value).toMatchObject(entry)
  expect((await store.observe(keys, settings).next()).value).toMatchObject([entry])
  expect((await watch.next()).value).toMatchObject({ entry })
})
