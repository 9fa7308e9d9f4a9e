/** Puts with a time to live, before a leader of release 0.10.0 has activated them. */
import { expect, test } from 'vitest'
import { KontikiError, StoreError } from '../../src/index.ts'
import { ExpiringWrites } from '../../src/store/keys/expiring.ts'

test('a put that was repeated for an activation names its whole timeout', async () => {
  let nowMs = 0
  const after = (_: number, action: () => void) => clearImmediate.bind(null, setImmediate(action))
  const put = async (_: unknown, { timeoutMs }: { timeoutMs: number }) => {
    if (nowMs > 0) throw new KontikiError('TIMEOUT', 'unknown', `not answered within ${timeoutMs}`)
    nowMs = 4000
    throw new StoreError('malformed')
  }
  const key = Uint8Array.of(1)
  const request = { kind: 'put', key, value: key, leaseId: 0n, withPrevious: false } as const
  const runtime = { now: () => nowMs, after }
  const connection = { timeoutMs: 5000, runtime, writes: { put } }
  const writes = new ExpiringWrites(connection as never)
  await expect(writes.put(request, {})).rejects.toMatchObject({
    outcome: 'unknown',
    message: 'not answered within 5000',
  })
})
