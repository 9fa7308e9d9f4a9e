/**
 * Special cases of watches. Random watches are compared with a model in
 * packages/testing/test/linearizability/store-model.test.ts.
 */
import { describe, expect, test } from 'vitest'
import { key, prefix, put, remove, run, text } from '../../../../test/harness/store-requests.ts'
import {
  anonymous,
  decodeStoreResult,
  defaultWatch,
  encodeStoreRequest,
  StoreMachine,
  type StoreStats,
  type WatchMessage,
} from '../../src/store/machine/index.ts'
import { firstRevision } from '../../src/store/machine/requests.ts'

/** A query for the changes of all keys, as a client sends it. */
const changesFrom = (revision: number, skip = 0) => {
  return encodeStoreRequest({ kind: 'changes', keys: prefix(''), from: { revision, skip } })
}

const statsOf = (machine: StoreMachine) => machine.answer({ kind: 'stats' }) as StoreStats

describe('watches', () => {
  test('have the key before each change, unless that is compacted', () => {
    const machine = new StoreMachine()
    run(machine, put('a', '1'), put('a', '2'), put('a', '3'), remove(key('a')), put('a', '4'))
    run(machine, { kind: 'compact', revision: 3 })
    const from = { fromRevision: 3, withPrevious: true, keys: prefix('') }
    const watch = machine.watches.open({ ...defaultWatch, ...from }, () => {})
    const previous: (string | null)[] = []
    for (let message = watch.take(); message !== null; message = watch.take()) {
      if (message.kind !== 'changes') throw new Error(message.kind)
      for (const { previous: one } of message.changes) previous.push(one && text(one.value))
    }
    expect(previous).toEqual([null, '2', '3', null])
  })

  test('report a deletion at the compacted revision, also after a snapshot', () => {
    const [leader, follower] = [new StoreMachine(), new StoreMachine()]
    const watch = follower.watches.open({ ...defaultWatch, keys: key('a') }, () => {})
    run(follower, put('a'))
    expect(watch.take()).toMatchObject({ revision: 2 })
    run(leader, put('a'), remove(key('a')), { kind: 'compact', revision: 3 })
    follower.restore(leader.snapshot())
    expect(watch.take()).toMatchObject({ revision: 3, changes: [{ kind: 'delete' }] })
    expect(watch.take()).toBeNull()
  })

  test.each([1, 100])('report the end of a lease in the order of its keys, among %i', (others) => {
    const machine = new StoreMachine()
    for (let at = 0; at < others; at++) run(machine, put(`b${at}`))
    run(machine, { kind: 'grantLease', leaseId: 1n, ttlSeconds: 5 })
    run(machine, ...[...'cdab'].map((name) => put(name, '', { leaseId: 1n })), remove(key('d')))
    const watch = machine.watches.open({ ...defaultWatch, keys: prefix('') }, () => {})
    run(machine, { kind: 'revokeLease', leaseId: 1n, term: null })
    const message = watch.take()
    if (message?.kind !== 'changes') throw new Error('no changes')
    const changes = [...message.changes].map(({ kind, entry }) => `${kind} ${text(entry.key)}`)
    expect(changes).toEqual(['delete a', 'delete b', 'delete c'])
  })

  test('of an empty store report its first change', () => {
    const machine = new StoreMachine()
    const watch = machine.watches.open(
      { ...defaultWatch, fromRevision: 1, keys: key('a') },
      () => {},
    )
    run(machine, put('a'))
    expect(watch.take()).toMatchObject({ kind: 'changes', revision: 2 })
  })

  test('examine a long history in parts', () => {
    const machine = new StoreMachine()
    for (let change = 0; change < 25_000; change++) run(machine, put('a'))
    run(machine, put('b'))
    const from = { ...defaultWatch, fromRevision: 1, keys: prefix('b') }
    const watch = machine.watches.open(from, () => {})
    const kinds: (WatchMessage['kind'] | undefined)[] = [1, 2, 3, 4].map(() => watch.take()?.kind)
    expect(kinds).toEqual(['searching', 'searching', 'changes', undefined])
  })

  test('of one key do not examine the changes of other keys', () => {
    const machine = new StoreMachine()
    const writeOthers = () => {
      for (let change = 0; change < 11_000; change++) run(machine, put('other'))
    }
    writeOthers()
    run(machine, put('own', 'first'))
    writeOthers()
    run(machine, remove(key('own')))
    writeOthers()
    const watch = machine.watches.open(
      { ...defaultWatch, fromRevision: 1, keys: key('own') },
      () => {},
    )
    expect([watch.take(), watch.take(), watch.take()]).toMatchObject([
      { revision: 11_002, changes: [{ kind: 'put' }] },
      { revision: 22_003, changes: [{ kind: 'delete' }] },
      null,
    ])
    const from = { revision: 1, skip: 0 }
    const query = encodeStoreRequest({ kind: 'changes', keys: key('own'), from })
    expect(decodeStoreResult(machine.query(query))).toMatchObject({
      changes: [{ modRevision: 11_002 }, { modRevision: 22_003 }],
      next: { revision: 33_004 },
    })
  })

  test('of one key do not see the changes of a command that still runs', () => {
    const machine = new StoreMachine({ blockUnits: 1024, leafKeys: 8, stepWork: 1 })
    run(machine, put('a'), put('b'), put('c'))
    const steps = machine.executeInSteps(remove(prefix('')), 1, anonymous)
    while (machine.watches.records.pendingCount < 2) expect(steps.next().done).toBe(false)
    const [behind, current] = [1, 4].map((fromRevision) => {
      return machine.watches.open({ ...defaultWatch, fromRevision, keys: key('b') }, () => {})
    })
    expect([behind?.take()?.kind, behind?.take(), current?.take()]).toEqual(['changes', null, null])
    for (const _ of steps);
    const deletion = { revision: 5, changes: [{ kind: 'delete' }] }
    expect([behind?.take(), current?.take()]).toMatchObject([deletion, deletion])
  })

  test('of one key find their start behind any number of its changes', () => {
    const machine = new StoreMachine()
    for (let change = 0; change < 1500; change++) run(machine, put('other'), put('own'))
    const watch = machine.watches.open(
      { ...defaultWatch, fromRevision: 6, keys: key('own') },
      () => {},
    )
    const message = watch.take(Infinity)
    const changes = message?.kind === 'changes' ? message.changes : []
    expect(changes.map(({ entry }) => entry.modRevision)).toEqual(
      Array.from({ length: 1498 }, (_, at) => 7 + 2 * at),
    )
  })
})

describe('a client that asks for changes', () => {
  test('waits for one, and then continues after it', () => {
    const machine = new StoreMachine()
    let calls = 0
    const query = machine.openWatch(changesFrom(firstRevision + 1), () => {
      calls += 1
    })
    expect(query.take()).toBeNull()
    run(machine, put('a'), put('b'))
    expect(calls).toBe(1)
    const result = decodeStoreResult(query.take() as Uint8Array)
    expect(result).toMatchObject({ changes: [{ modRevision: 2 }, { modRevision: 3 }] })
    expect(result).toMatchObject({ next: { revision: 4, skip: 0 } })
    expect([machine.watches.size, machine.watches.renewals.size]).toEqual([0, 0])
  })

  test('gets a new position after a compaction, but not together with thousands of others', () => {
    const machine = new StoreMachine()
    const { renewals } = machine.watches
    run(machine, put('a'), put('a'))
    let woken = 0
    const queries = Array.from({ length: 1250 }, () => {
      return machine.openWatch(changesFrom(4), () => woken++)
    })
    queries.at(-1)?.close()
    run(machine, { kind: 'compact', revision: 3 })
    expect(woken).toBe(1000)
    const steps = [0, 1, 10, 20].map((now) => [renewals.wakeDue(now), woken])
    expect(steps).toEqual([
      [true, 1100],
      [true, 1100],
      [true, 1200],
      [false, 1249],
    ])
    expect(decodeStoreResult(queries[1248]?.take() as Uint8Array)).toMatchObject({ changes: [] })
  })

  test('continues within a revision that is too large for one answer', () => {
    const machine = new StoreMachine()
    const names = Array.from({ length: 10_000 }, (_, at) => `key/${String(at).padStart(20, '0')}`)
    run(machine, ...names.map((name) => put(name)))
    const { revision } = statsOf(machine)
    run(machine, remove(prefix('key/')), put('last'))
    const found: string[] = []
    let from = { revision: revision + 1, skip: 0 }
    let answers = 0
    for (; from.revision <= revision + 2; answers++) {
      const result = machine.answer({ kind: 'changes', keys: prefix(''), from })
      if (result.kind !== 'changes') throw new Error(`the answer is ${result.kind}`)
      found.push(...result.changes.map((change) => text(change.key)))
      from = result.next
    }
    expect(found).toEqual([...names, 'last'])
    expect(answers).toBeGreaterThan(1)
  })

  test('keeps its place within a revision that the server does not have yet', () => {
    const machine = new StoreMachine()
    run(machine, put('a'), put('a'))
    const query = machine.openWatch(changesFrom(9, 2), () => {})
    run(machine, { kind: 'compact', revision: 3 })
    const result = decodeStoreResult(query.take() as Uint8Array)
    expect(result).toMatchObject({ changes: [], next: { revision: 9, skip: 2 } })
  })

  test('gets a later position after each compaction, so that it does not fall behind', () => {
    const machine = new StoreMachine()
    run(machine, put('a'), put('a'), put('a'))
    let calls = 0
    const query = machine.openWatch(changesFrom(5), () => {
      calls += 1
    })
    expect(query.take()).toBeNull()
    run(machine, { kind: 'compact', revision: 4 })
    expect(calls).toBe(1)
    const result = decodeStoreResult(query.take() as Uint8Array)
    expect(result).toMatchObject({ changes: [], next: { revision: 5, skip: 0 } })
  })

  test('learns that the history is deleted', () => {
    const machine = new StoreMachine()
    run(machine, put('a'), put('a'), { kind: 'compact', revision: 3 })
    const answer = machine.openWatch(changesFrom(2), () => {}).take() as Uint8Array
    expect(decodeStoreResult(answer)).toEqual({ kind: 'error', code: 'compacted' })
  })
})
