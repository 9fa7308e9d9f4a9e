/** The trial of a plain write, on a member whose copy and leader the test plays. */
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { type Route, startDeadline } from '../src/client/route.ts'
import { WriteLockClient } from '../src/client/write-lock-client.ts'
import { WriteTrial } from '../src/client/write-trial.ts'
import { SqlError } from '../src/engine/errors.ts'
import { realRuntime } from '../src/engine/runtime.ts'
import { encode } from '../src/engine/values.ts'

/** `ends` has the end of a trial at each index. The copy is at 0, the leader at the last one. */
async function tryWrite(ends: readonly ('passes' | 'fails')[]): Promise<string> {
  let index = 0
  const answer = async () => {
    if (ends[index] === 'fails') throw new SqlError('SQLITE_CONSTRAINT', `fails at ${index}`)
    return ['passed', false]
  }
  const reaching = (wanted: number): null => {
    index = Math.max(index, wanted)
    return null
  }
  const route = {
    ...{ timeoutMs: 60_000, runtime: realRuntime },
    // The leader answers after the trial on the own copy has ended.
    query: () => setImmediate(encode(ends.length - 1)),
    copy: { reaching, requests: { answer, index: () => index } },
  } as unknown as Route
  const deadline = startDeadline(route, {})
  const trial = new WriteTrial(
    route,
    new WriteLockClient(route),
    ['batch'] as never,
    encode([]),
    deadline,
  )
  const sendEarly = () => expect.fail('a write was sent early after its trial had failed')
  return await trial.run(sendEarly).then(
    () => 'passes',
    (error) => error.message,
  )
}

test.each([
  [['fails'], 'fails at 0'],
  [['fails', 'passes'], 'passes'],
  [['fails', 'fails'], 'fails at 1'],
] as const)('only a copy with all completed writes fails a write: %j', async (ends, result) => {
  expect(await tryWrite(ends)).toBe(result)
})
