/** When the owner of a lease of 9 s renews it, with which timeout, and when it gives it up. */
import { expect, test } from 'vitest'
import { Lease } from '../../src/store/connection/lease.ts'
import { Leases } from '../../src/store/connection/leases.ts'
import { StoreError } from '../../src/store/protocol/errors.ts'
import { WatchStartRevisions } from '../../src/store/watches/watch-start-revisions.ts'
import { manualClock } from './manual-clock.ts'

/** The result of a renewal, and the time that it takes. */
type Renewal = readonly ['ok' | 'fails' | 'notFound', number]

// biome-ignore format: one case per line
test.each<[string, Renewal[], string[], number]>([
  ['no answer', [], ['3000 for 6000'], 9000],
  ['a quick answer', [['ok', 0]], ['3000 for 6000', '6000 for 6000'], 12_000],
  ['a slow answer', [['ok', 3000]], ['3000 for 6000', '6000 for 6000'], 12_000],
  ['an answer after the end', [['ok', 6001]], ['3000 for 6000'], 9000],
  ['a quick failure', [['fails', 0]], ['3000 for 6000', '3450 for 5550'], 9000],
  ['a slow failure', [['fails', 5000]], ['3000 for 6000', '8450 for 3000'], 9000],
  ['a failure after the end', [['fails', 6001]], ['3000 for 6000'], 9000],
  ['a lease that has ended', [['notFound', 10]], ['3000 for 6000'], 3010],
])('%s', async (_, renewals, expected, lostAtMs) => {
  const runtime = manualClock()
  const grantedAt = runtime.now()
  const sent: string[] = []
  const renew = async (timeoutMs: number): Promise<void> => {
    const [result, ms] = renewals[sent.length] ?? ['ok', Infinity]
    sent.push(`${runtime.now() - grantedAt} for ${timeoutMs}`)
    await new Promise<void>((resolve) => runtime.after(ms, resolve))
    if (result !== 'ok') throw result === 'fails' ? new Error() : new StoreError('leaseNotFound')
  }
  const actions = { runtime, renew, revoke: async () => {} }
  const lease = new Lease(1n, 9000, grantedAt, new AbortController().signal, actions)
  await runtime.pass(lostAtMs - 1)
  expect([lease.signal.aborted, lease.isValid]).toEqual([false, true])
  await runtime.pass(1)
  expect([lease.signal.aborted, lease.isValid]).toEqual([true, false])
  await runtime.pass(20_000)
  expect(sent).toEqual(expected)
})

test.each([
  ['a new lease', false],
  ['the lease of a released lock', true],
])('%s counts from its request, however late the answer is', async (_, isSpare) => {
  const runtime = { ...manualClock(), leaseId: () => 1n }
  const delaysMs = isSpare ? [0, 2500] : [2500]
  const sent: string[] = []
  const send = ({ kind }: { kind: string }) => {
    sent.push(kind)
    return new Promise<void>((resolve) => runtime.after(delaysMs.shift() ?? Infinity, resolve))
  }
  const connection = { runtime, closed: new AbortController().signal, ask: send, propose: send }
  const leases = new Leases(connection as never, new WatchStartRevisions())
  const lock = { confirm: async () => {}, release: async () => true, stopped() {} }
  const open = () => leases.open(9, {}, { ...lock, needsGrant: false })
  if (isSpare) await Promise.all([open().then((lease) => lease.close()), runtime.pass(2000)])
  const [lease] = await Promise.all([open(), runtime.pass(2500)])
  expect(sent).toEqual(isSpare ? ['grantLease', 'renewLease'] : ['grantLease'])
  await runtime.pass(6499)
  expect(lease.isValid).toBe(true)
  await runtime.pass(1)
  expect(lease.isValid).toBe(false)
})
