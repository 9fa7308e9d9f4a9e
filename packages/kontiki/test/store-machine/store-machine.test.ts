/** The rules of the store that are easily broken: revisions, transactions, leases, compaction. */
import { describe, expect, test } from 'vitest'
import {
  key,
  prefix,
  put,
  range,
  read,
  remove,
  run,
} from '../../../../test/harness/store-requests.ts'
import { utf8Encode } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import {
  decodeStoreResult,
  encodeStoreRequest,
  type Operation,
  StoreMachine,
  type StoreStats,
} from '../../src/store/machine/index.ts'

function transaction(success: Operation[], failure: Operation[] = []): Operation {
  return { kind: 'transaction', conditions: [], success, failure }
}

const between = (first: string, end: string) =>
  ({ kind: 'range', first: utf8Encode(first), end: utf8Encode(end) }) as const

const revision = (machine: StoreMachine) =>
  (machine.answer({ kind: 'stats' }) as StoreStats).revision

describe('revisions', () => {
  test('a command that changes something gets one revision, however many keys it changes', () => {
    const machine = new StoreMachine()
    expect(revision(machine)).toBe(1)
    run(machine, transaction([put('a'), put('b')]))
    expect(revision(machine)).toBe(2)
    run(machine, remove(prefix('')))
    expect(revision(machine)).toBe(3)
  })

  test('reads, refused commands and deletions of nothing get none', () => {
    const machine = new StoreMachine()
    run(machine, remove(key('a')), transaction([range(key('a'))]), put('a', '', { leaseId: 5n }))
    run(machine, { kind: 'grantLease', leaseId: 1n, ttlSeconds: 5 })
    run(machine, { kind: 'revokeLease', leaseId: 1n, term: null })
    expect(revision(machine)).toBe(1)
  })

  test('the result of a read in a transaction has the revision of the changes before it', () => {
    const machine = new StoreMachine()
    const result = run(machine, transaction([range(key('a')), put('a'), range(key('a'))]))
    expect(result).toMatchObject({
      revision: 2,
      results: [{ revision: 1, count: 0 }, { revision: 2 }, { revision: 2, count: 1 }],
    })
  })

  test('a deleted key starts again with version 1', () => {
    const machine = new StoreMachine()
    run(machine, put('a'), put('a'), remove(key('a')), put('a'))
    const entry = { createRevision: 5, modRevision: 5, version: 1 }
    expect(machine.answer(range(key('a')))).toMatchObject({ entries: [entry] })
  })
})

test('a result that is too large for a message is kept for some time', () => {
  const machine = new StoreMachine()
  const apply = (command: Operation, index: number) => {
    return decodeStoreResult(machine.apply(encodeStoreRequest(command), { term: 1, index }))
  }
  const value = 'x'.repeat(1_200_000)
  apply(transaction([put('a', value), put('b', value)]), 1)
  const large = apply({ ...remove(prefix('')), withPrevious: true }, 2)
  expect(large).toEqual({ kind: 'large', revision: 3, index: 2 })
  expect(machine.largeResult(1)).toBeNull()
  expect(machine.largeResult(2)).toMatchObject({ kind: 'delete', revision: 3, deleted: 2 })
  for (let tick = 0; tick < 60; tick++) machine.tick(250 * tick)
  expect(machine.largeResult(2)).toBeNull()
})

test('large results are kept only up to a total size', () => {
  const machine = new StoreMachine()
  run(machine, put('a', 'x'.repeat(1_000_000)))
  const command = encodeStoreRequest(transaction(Array(50).fill(range(key('a')))))
  for (const index of [1, 2, 3]) machine.apply(command, { term: 1, index })
  expect([1, 2, 3].map((index) => machine.largeResult(index) !== null)).toEqual([false, true, true])
})

describe('transactions', () => {
  test.each<Operation[]>([
    [put('k', 'large'), put('a'), put('k', '', { value: null })],
    [transaction([put('k'), transaction([put('k')])])],
    [remove(key('k')), put('k', '', { value: null })],
    [put('z'), put('k'), put('a'), remove(between('b', 'l'))],
  ])('are refused if they change a key twice (%#)', (...operations) => {
    const machine = new StoreMachine()
    run(machine, put('k', '1'))
    expect(run(machine, transaction(operations))).toEqual({ kind: 'error', code: 'duplicateKey' })
    expect(read(machine)).toBe('k=1')
  })

  test('have at most 10,000 operations in all branches, also as queries', () => {
    const machine = new StoreMachine()
    const reads = Array<Operation>(5000).fill(range(key('a')))
    expect(run(machine, transaction(reads, reads)).kind).toBe('transaction')
    const request = encodeStoreRequest(transaction([], [transaction(reads, reads)]))
    for (const result of [machine.apply(request, { term: 1, index: 1 }), machine.query(request)]) {
      expect(decodeStoreResult(result)).toEqual({ kind: 'error', code: 'tooManyOperations' })
    }
  })

  test('count the keys that they put and delete, but not those beyond a limit', () => {
    const machine = new StoreMachine()
    const refused = { kind: 'error', code: 'tooManyKeys' }
    const puts = Array.from({ length: 1000 }, (_, at) => put(`key/${at}`))
    const times = (count: number, one: Operation) => Array<Operation>(count).fill(one)
    const [all, first] = [range(prefix('')), range(prefix(''), { limit: 1 })]
    expect(run(machine, transaction([...puts, ...times(101, all)]))).toEqual(refused)
    expect(run(machine, transaction([...puts, ...times(1024, first)])).kind).toBe('transaction')
    expect(run(machine, transaction(times(1025, first)))).toEqual(refused)
    expect(run(machine, transaction(times(60, all), times(60, all))).kind).toBe('transaction')
    expect(run(machine, transaction(times(103, remove(prefix('')))))).toEqual(refused)
  })

  test('are refused if their ranges repeat too many keys, also deleted ones', () => {
    const machine = new StoreMachine()
    for (let at = 0; at < 2000; at++) run(machine, put(`key/${at}`))
    const reads = (count: number, revision = 0) =>
      transaction([put('a'), transaction(Array(count).fill(range(prefix(''), { revision })))])
    expect(run(machine, reads(53))).toEqual({ kind: 'error', code: 'tooManyKeys' })
    expect(read(machine, key('a'))).toBe('')
    expect(run(machine, reads(51)).kind).toBe('transaction')
    run(machine, remove(prefix('')))
    expect(run(machine, reads(52, 2001))).toEqual({ kind: 'error', code: 'tooManyKeys' })
  })

  test('change nothing if a later operation cannot be carried out', () => {
    const machine = new StoreMachine()
    const missingLease = put('b', '', { leaseId: 7n })
    const result = run(machine, transaction([put('a'), transaction([missingLease])]))
    expect(result).toEqual({ kind: 'error', code: 'leaseNotFound' })
    run(machine, put('a', '1'), put('a', '2'), { kind: 'compact', revision: 3 })
    const compacted = range(key('a'), { revision: 2 })
    expect(run(machine, transaction([put('a', '3'), compacted]))).toMatchObject({
      code: 'compacted',
    })
    expect(read(machine)).toBe('a=2')
  })

  test('a comparison with the value of a missing key is false, also for notEqual', () => {
    const machine = new StoreMachine()
    const condition = { keys: key('a'), comparison: 'notEqual' } as const
    const value = { ...condition, target: 'value', operand: new Uint8Array(1) } as const
    const version = { ...condition, target: 'version', operand: 1 } as const
    const given = { kind: 'transaction', success: [], failure: [] } as const
    expect(run(machine, { ...given, conditions: [value] })).toMatchObject({ succeeded: false })
    expect(run(machine, { ...given, conditions: [version] })).toMatchObject({ succeeded: true })
  })
})

describe('leases', () => {
  const lease = { kind: 'grantLease', leaseId: 1n, ttlSeconds: 5 } as const
  const end = { kind: 'revokeLease', leaseId: 1n, term: null } as const

  test('deletes its keys when it ends, but not those that were put without it since', () => {
    const machine = new StoreMachine()
    const attached = ['a', 'b', 'c'].map((name) => put(name, '', { leaseId: 1n }))
    run(machine, lease, ...attached, put('a'), put('b', '', { leaseId: null }))
    expect(machine.answer({ kind: 'lease', leaseId: 1n })).toMatchObject({ keys: { length: 2 } })
    expect(run(machine, end)).toMatchObject({ kind: 'done', revision: 7 })
    expect(read(machine)).toBe('a=')
    expect(run(machine, end)).toEqual({ kind: 'error', code: 'leaseNotFound' })
  })
})

describe('the time of leases', () => {
  const grant = (leaseId: bigint, ttlSeconds: number) => {
    return { kind: 'grantLease', leaseId, ttlSeconds } as const
  }

  /** Lets time pass in steps of half a second. Returns the leases that end, with the seconds. */
  function pass(machine: StoreMachine, from: number, to: number): string[] {
    const ended: string[] = []
    for (let seconds = from; seconds <= to; seconds += 0.5) {
      for (const command of machine.tick(seconds * 1000)) {
        if (command.kind !== 'revokeLease') throw new Error(command.kind)
        ended.push(`${command.leaseId} at ${seconds}`)
        machine.execute(command, 1)
      }
    }
    return ended
  }

  test('a lease ends after its time, unless it is renewed', () => {
    const machine = new StoreMachine()
    machine.lead(1)
    run(machine, grant(1n, 5), grant(2n, 5))
    expect(pass(machine, 100.0003, 104)).toEqual([])
    const renewal = encodeStoreRequest({ kind: 'renewLease', leaseId: 2n })
    expect(decodeStoreResult(machine.query(renewal))).toMatchObject({ remainingMs: 5000 })
    expect(pass(machine, 104, 120)).toEqual(['1 at 105.5', '2 at 109'])
    expect(machine.answer({ kind: 'leases' })).toMatchObject({ leaseIds: [] })
  })

  test('a lease whose time is over cannot be renewed, before it has ended as well', () => {
    const machine = new StoreMachine()
    machine.lead(1)
    run(machine, grant(1n, 1))
    for (let seconds = 0; seconds < 4; seconds++) machine.tick(seconds * 1000)
    expect(machine.answer({ kind: 'lease', leaseId: 1n })).toMatchObject({ remainingMs: 0 })
    const renewal = machine.answer({ kind: 'renewLease', leaseId: 1n })
    expect(renewal).toEqual({ kind: 'error', code: 'leaseNotFound' })
  })

  test('a new leader gives each lease its full time', () => {
    const machine = new StoreMachine()
    run(machine, grant(1n, 5))
    expect(pass(machine, 100, 200)).toEqual([])
    expect(machine.answer({ kind: 'renewLease', leaseId: 1n })).toMatchObject({ code: 'notLeader' })
    machine.lead(1)
    expect(pass(machine, 200, 220)).toEqual(['1 at 205.5'])
  })

  test('an earlier leader cannot end a lease', () => {
    const machine = new StoreMachine()
    machine.lead(1)
    run(machine, grant(1n, 1))
    const commands = [0, 1, 2, 3].flatMap((seconds) => machine.tick(seconds * 1000))
    expect(commands).toEqual([{ kind: 'revokeLease', leaseId: 1n, term: 1 }])
    for (const command of commands) {
      expect(machine.execute(command, 2)).toEqual({ kind: 'error', code: 'notLeader' })
    }
    expect(machine.answer({ kind: 'leases' })).toMatchObject({ leaseIds: [1n] })
  })

  test('the leader ends a lease again if the first command was lost', () => {
    const machine = new StoreMachine()
    machine.lead(1)
    run(machine, grant(1n, 1))
    const times = Array.from({ length: 30 }, (_, tick) => tick * 500)
    expect(times.filter((ms) => machine.tick(ms).length > 0)).toEqual([1500, 6500, 11_500])
  })

  test('a lease never ends early, and less than a second late', () => {
    const random = new Random('leases')
    const machine = new StoreMachine()
    machine.lead(1)
    let nowMs = 0
    machine.tick(nowMs)
    for (let leaseId = 1n; leaseId <= 200n; leaseId++) {
      const grantedMs = nowMs + 250 * random.float()
      run(machine, grant(leaseId, 3))
      do nowMs += 250 + 20 * random.float()
      while (machine.tick(nowMs).length === 0)
      expect(nowMs - grantedMs).toBeGreaterThanOrEqual(3000)
      expect(nowMs - grantedMs).toBeLessThan(3900)
      run(machine, { kind: 'revokeLease', leaseId, term: 1 })
    }
  })

  test('does not pass while the leader is paused', () => {
    const machine = new StoreMachine()
    machine.lead(1)
    run(machine, grant(1n, 5))
    machine.tick(0)
    expect(machine.tick(60_000)).toEqual([])
    expect(machine.answer({ kind: 'renewLease', leaseId: 1n })).toMatchObject({ ttlSeconds: 5 })
  })
})

describe('compaction', () => {
  test('the keys as of its revision can still be read, and earlier ones cannot', () => {
    const machine = new StoreMachine()
    run(machine, put('a', '1'), put('a', '2'), put('b', '1'), put('a', '3'), remove(key('b')))
    expect(run(machine, { kind: 'compact', revision: 7 })).toMatchObject({ code: 'futureRevision' })
    run(machine, { kind: 'compact', revision: 4 })
    expect(run(machine, { kind: 'compact', revision: 4 })).toMatchObject({ code: 'compacted' })
    expect(read(machine, prefix(''), { revision: 3 })).toBe('compacted')
    expect(read(machine, prefix(''), { revision: 4 })).toBe('a=2 b=1')
    expect(read(machine)).toBe('a=3')
  })

  test('makes memory available, and leaves keys and later history as they are', () => {
    const machine = new StoreMachine({ blockUnits: 512, leafKeys: 16 })
    const random = new Random('compaction')
    const now = new Map<string, string>()
    const history: string[] = []
    const shown = () => [...now].sort(([a], [b]) => (a < b ? -1 : 1)).map((pair) => pair.join('='))
    const snapshots: [Iterable<Uint8Array>, string][] = []
    for (let change = 2; change <= 20_500; change++) {
      const name = `key ${random.integer(0, 500)}`
      if (now.has(name) && random.chance(0.2)) {
        run(machine, remove(key(name)))
        now.delete(name)
      } else {
        run(machine, put(name, `${change}`))
        now.set(name, `${change}`)
      }
      if (change > 19_900) history.push(shown().join(' '))
      // Memory is released while the next changes are made.
      if (change % 1000 === 0) run(machine, { kind: 'compact', revision: change - 100 })
      if (change % 1000 === 300) snapshots.push([machine.snapshot(), shown().join(' ')])
    }
    for (const [chunks, expected] of snapshots) {
      const replica = new StoreMachine()
      replica.restore(chunks)
      expect(read(replica)).toBe(expected)
      // Each key is in the snapshot once for each change since the compaction.
      expect((replica.answer({ kind: 'stats' }) as StoreStats).heldBytes).toBeLessThan(140_000)
    }
    expect(read(machine)).toBe(shown().join(' '))
    const old = history.map((_, at) => read(machine, prefix(''), { revision: 19_901 + at }))
    expect(old).toEqual(history)
    const { heldBytes, keys } = machine.answer({ kind: 'stats' }) as StoreStats
    expect(keys).toBe(now.size)
    // Some 400 keys, and 600 later changes, with 80 bytes each.
    expect(heldBytes).toBeLessThan(140_000)
  })
})

test.each([
  ['few keys with a long history', 10, 200],
  ['many keys with short values', 5000, 5],
])('a store of %s estimates the size of its next snapshot', (_, keys, valueBytes) => {
  const machine = new StoreMachine()
  const expectEstimate = (): void => {
    const bytes = [...machine.snapshot()].reduce((sum, chunk) => sum + chunk.length, 0)
    expect(Math.abs(machine.nextSnapshotBytes() / bytes - 1)).toBeLessThan(0.3)
  }
  for (let n = 0; n < 5000; n++) run(machine, put(`key-${n % keys}`, 'x'.repeat(valueBytes)))
  expectEstimate()
  run(machine, { kind: 'compact', revision: 4500 })
  expectEstimate()
})

describe('the quota', () => {
  // With its key of one letter, this takes 200 bytes.
  const value = 'x'.repeat(135)
  const refused = { kind: 'error', code: 'noSpace' }

  test('counts leases until they end', () => {
    const machine = new StoreMachine()
    const grant = (leaseId: bigint) => ({ kind: 'grantLease', leaseId, ttlSeconds: 9 }) as const
    run(machine, { kind: 'setQuota', quotaBytes: 1100 }, grant(1n), grant(2n))
    expect(run(machine, grant(3n))).toEqual(refused)
    expect(machine.describe()).toMatchObject({ bytes: 1024, historyBytes: 0, isFull: true })
    run(machine, { kind: 'revokeLease', leaseId: 1n, term: null })
    expect(machine.describe()).toMatchObject({ bytes: 512, isFull: false })
  })

  test('refuses changes that need space, until a compaction has released some', () => {
    const machine = new StoreMachine()
    run(machine, { kind: 'setQuota', quotaBytes: 2000 })
    for (const name of 'abcdefghij') expect(run(machine, put(name, value)).kind).toBe('put')
    expect(machine.describe()).toMatchObject({ bytes: 2000, historyBytes: 0, isFull: false })
    expect(run(machine, put('k'))).toEqual(refused)
    expect(machine.describe()).toMatchObject({ bytes: 2000, keys: 10, isFull: true })
    expect(run(machine, remove(between('a', 'd')))).toMatchObject({ deleted: 3 })
    expect(run(machine, transaction([remove(key('d')), put('k')]))).toEqual(refused)
    expect(run(machine, { kind: 'grantLease', leaseId: 1n, ttlSeconds: 9 })).toEqual(refused)
    expect(read(machine, key('d'))).toBe(`d=${value}`)
    run(machine, { kind: 'compact', revision: revision(machine) })
    expect(machine.describe()).toMatchObject({ bytes: 1400, historyBytes: 0, isFull: false })
    // The snapshot contains the deletion at the compacted revision, which has no size any more.
    const replica = new StoreMachine()
    replica.restore(machine.snapshot())
    expect(replica.describe()).toMatchObject({ bytes: 1400, historyBytes: 0, isFull: false })
    expect(run(machine, put('k', value)).kind).toBe('put')
    expect(machine.describe()).toMatchObject({ bytes: 1600, isFull: false })
  })

  test('keeps its alarm until a tenth of the space is free, or it is ended', () => {
    const machine = new StoreMachine()
    run(machine, { kind: 'setQuota', quotaBytes: 1000 })
    for (const name of 'abcd') run(machine, put(name, value))
    expect(run(machine, put('e', `${value}x`))).toEqual(refused)
    const replica = new StoreMachine()
    replica.restore(machine.snapshot())
    expect(run(replica, put('e', value))).toEqual(refused)
    run(replica, { kind: 'setAlarm', isFull: false })
    expect(run(replica, put('e', value)).kind).toBe('put')
    expect(run(machine, put('e', 'x'.repeat(35))).kind).toBe('put')
  })
})

test('a snapshot of version 1 is restored', () => {
  const machine = new StoreMachine()
  const chunks = ['0102000000808080800800', '020201000001610131']
  machine.restore(chunks.map((hex) => Buffer.from(hex, 'hex')))
  expect(read(machine, key('a'))).toBe('a=1')
})
