/**
 * Sequences of calls on keys, locks and tasks that no other program uses. So each result is known
 * in advance, whichever faults strike between the calls.
 */
import { isDeepStrictEqual } from 'node:util'
import { textCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import { LockBusyError } from 'kontiki/internal/store/connection/index.js'
import type { Store } from 'kontiki/internal/store/open-store/index.js'
import { type Slot, taskKeys } from 'kontiki/internal/store/tasks/index.js'
import type { History } from './history.ts'
import type { Stage } from './stage.ts'

type Expect = (what: string, found: unknown, expected: unknown) => void

type CallSequence = (store: Store, name: string, expect: Expect, history: History) => Promise<void>

const checkBatchesAndPages: CallSequence = async (store, name, expect) => {
  const numbers = store.typed(`${name}/`, Number)
  await Promise.all([1, 2, 3].map((value) => numbers.put(`${value}`, value)))
  await Promise.all([10, 20].map((by) => numbers.update('1', (value = 0) => value + by)))
  const values = []
  for await (const { value } of numbers.entries({ prefix: '' })) values.push(value)
  expect('entries', values, [31, 2, 3])
  await numbers.delete({ prefix: '' })
}

const checkTtls: CallSequence = async (store, name, expect) => {
  const ends = async (): Promise<boolean> => {
    const entry = await store.get(name)
    // Until key expiry is activated, a key with a TTL has a lease instead.
    return entry?.expiresAt !== undefined || entry?.leaseId !== 0n
  }
  expect('setTtl of a missing key', await store.setTtl(name, '1h'), false)
  expect('increment', await store.increment(name, 2, { ttl: '1h' }), 2)
  await store.update(name, () => 3)
  expect('whether an updated key still ends', await ends(), true)
  expect('setTtl', await store.setTtl(name, null), true)
  expect('whether a key without a ttl ends', await ends(), false)
  await store.delete(name)
}

/** Checks that `create: false` (a rate limiter's refund) changes only an existing counter. */
const checkIncrementWithoutCreate: CallSequence = async (store, name, expect) => {
  const refund = (): Promise<number> => store.increment(name, -1, { create: false })
  expect('a refund without a counter', [await refund(), await store.get(name)], [0, null])
  const counts = await Promise.all([2, 3].map((by) => store.increment(name, by, { ttl: '1h' })))
  expect('the count after two increments', Math.max(...counts), 5)
  expect('two refunds', (await Promise.all([refund(), refund()])).sort(), [3, 4])
  await store.delete(name)
}

const checkConditions: CallSequence = async (store, name, expect) => {
  const { revision } = await store.put(name, 1)
  const swap = async (): Promise<unknown[]> => {
    const { succeeded, entries } = await store.transaction({
      if: [
        { key: name, modRevision: revision },
        { key: name, value: 1 },
      ],
      do: [{ put: name, value: 2, ttl: '1h' }],
      else: [{ get: name }, { delete: name }],
    })
    return [succeeded, JSON.parse(JSON.stringify(entries))[0]?.value]
  }
  expect('a transaction', await swap(), [true, undefined])
  expect('a repeated transaction', await swap(), [false, 2])
}

/** Checks that a watch skips undecodable values, and the internal keys of an election. */
const checkHiddenChanges: CallSequence = async (store, name, expect, history) => {
  const leadership = await store.election(`${name}/leader`).campaign()
  const bad = store.typed(name, textCodec).put('/bad', 'no JSON')
  const { revision: fromRevision } = await bad.finally(() => leadership.resign())
  await store.put(`${name}/good`, 1)
  const seen: string[] = []
  const onError = (_: unknown, key: string): void => void seen.push(`error ${key}`)
  for await (const change of store.typed(name).watch({ prefix: '/' }, { fromRevision, onError })) {
    seen.push(change.kind)
    if (change.kind === 'put') break
  }
  // Skip the check after a compaction: a watch then cannot tell that a deleted key was internal.
  if (history.compactRevision <= fromRevision)
    expect('the reports of a watch', seen, ['error /bad', 'put'])
  await store.delete({ prefix: `${name}/` })
}

/** Checks that a run that ignores its signal ends at its time limit, and loses its lock. */
const checkEndlessRun: CallSequence = async (store, name, expect) => {
  const stop = new AbortController()
  let run: Slot | undefined
  const task = (slot: Slot): Promise<void> => {
    run = slot
    return new Promise(() => {})
  }
  const onError = (): void => {
    expect('whether a run is held after its time limit', run?.isHeld() ?? false, false)
    stop.abort()
  }
  await store.every(name, '1s', task, { timeLimit: '2s', signal: stop.signal, onError })
}

const checkBusyLock: CallSequence = async (store, name, expect) => {
  const election = store.election(name)
  const leadership = await election.campaign({ ttl: '1h' })
  const ifBusy = (error: unknown) => error instanceof LockBusyError || Promise.reject(error)
  const isBusy = (wait: string | false) => store.lock(name, () => false, { wait }).catch(ifBusy)
  try {
    expect('leader', (await election.leader())?.fencingToken, leadership.fencingToken)
    expect('whether it is busy', await Promise.all([isBusy(false), isBusy('200ms')]), [true, true])
  } finally {
    await leadership.resign()
  }
}

/** Checks that a manual request, as from the console, runs a task once although it is not due. */
const checkRequestedRun: CallSequence = async (store, name, expect) => {
  const { request } = taskKeys(name)
  const stop = new AbortController()
  const { revision } = await store.put(request, '', { internal: true })
  const task = ({ fencingToken }: { fencingToken: number }): void => {
    expect('whether a run follows its request', fencingToken > revision, true)
    stop.abort()
  }
  await store.every(name, '0 0 1 7 *', task, { signal: stop.signal, onError: () => {} })
  // Check only if the task ran: `every` also returns when its member closes.
  if (stop.signal.aborted) expect('the request after its run', await store.get(request), null)
}

/** Checks that a failed run is retried with a higher fencing token. */
const checkRetriedRun: CallSequence = async (store, name, expect) => {
  const stop = new AbortController()
  let lastToken = 0
  const task = ({ fencingToken }: { fencingToken: number }): void => {
    expect('whether the token of an attempt rises', fencingToken > lastToken, true)
    if (lastToken > 0) stop.abort()
    lastToken = fencingToken
    if (!stop.signal.aborted) throw new Error('the first attempt fails')
  }
  const settings = { attempts: 5, timeLimit: '1m', signal: stop.signal, onError: () => {} }
  await store.every(name, '24h', task, settings)
}

/** Checks that concurrent transactions in one log entry get their own results and revisions. */
export const concurrentTransactions: CallSequence = async (store, name, expect) => {
  const keys = store.typed(`${name}/`, Number)
  const claims = ['a', 'b', 'c', 'c', 'd'].map(async (key, value) => {
    const claim = { if: [{ key, version: 0 }], do: [{ put: key, value }] }
    const { succeeded, revision } = await keys.transaction(claim)
    return succeeded ? [`${key}=${value} at ${revision}`] : []
  })
  const claimed = (await Promise.all(claims)).flat()
  const stored = []
  for await (const { key, value, modRevision } of keys.entries({ prefix: '' })) {
    stored.push(`${key}=${value} at ${modRevision}`)
  }
  expect('the keys of concurrent transactions', stored, claimed)
  const counts = await Promise.all(['e', 'f', 'g'].map((key) => keys.update(key, (n = 0) => n + 1)))
  expect('the results of concurrent updates', counts, [1, 1, 1])
  await keys.delete({ prefix: '' })
}

const callSequences = [
  checkBatchesAndPages,
  checkTtls,
  checkIncrementWithoutCreate,
  checkConditions,
  checkHiddenChanges,
  checkEndlessRun,
  checkBusyLock,
  checkRequestedRun,
  checkRetriedRun,
]

export async function usePrivateKeys(
  stage: Stage,
  store: Store,
  sequence: CallSequence = stage.random.pick(callSequences),
): Promise<void> {
  const { history, random, now } = stage
  const name = `private-${random.uint32()}`
  const expect: Expect = (what, found, expected) => {
    const problem = !isDeepStrictEqual(found, expected) && `${what} is ${found}, not ${expected}`
    if (!stage.hadRestore(now)) stage.check('results are as known', problem)
  }
  await sequence(store, name, expect, history)
}
