/**
 * The store's state machine and the model implement the same behaviour separately. The rules for
 * watches find every wrong report.
 */
import fc from 'fast-check'
import { Random } from 'kontiki/internal/base/random.js'
import {
  type Change,
  decodeStoreResult,
  defaultRange,
  defaultWatch,
  encodeStoreRequest,
  keysWithPrefix,
  problemOf,
  type StoreCommand,
  StoreMachine,
  type StoreQuery,
  type StoreResult,
  type Watch,
  type Watches,
  type WatchRequest,
} from 'kontiki/internal/store/machine/index.js'
import { describe, expect, test } from 'vitest'
import { command, keys, long, nearby, query } from '../../../../test/harness/arbitrary-requests.ts'
import { put, remove } from '../../../../test/harness/store-requests.ts'
import {
  check,
  emptyStore,
  executeInModel,
  HistoryBuilder,
  StoreHistory,
  type StoreInput,
  type StoreOutput,
  storeModel,
  WatchCheck,
} from '../../src/linearizability/index.ts'

/** So small that few commands fill several blocks and leaves. */
const sizes = { blockUnits: 40, leafKeys: 4 }

function execute(machine: StoreMachine, one: StoreCommand): StoreResult | null {
  return decodeStoreResult(machine.apply(encodeStoreRequest(one), { term: 1, index: 1 }))
}

function ask(machine: StoreMachine, one: StoreQuery): StoreResult | null {
  const result = decodeStoreResult(machine.query(encodeStoreRequest(one)))
  return result?.kind === 'stats' ? { ...result, heldBytes: 0 } : result
}

function restored(machine: StoreMachine): StoreMachine {
  const replica = new StoreMachine(sizes)
  replica.restore(machine.snapshot())
  return replica
}

const steps = long(fc.tuple(command, query, fc.nat({ max: 9 })))

test('any valid requests have the results of the model, also after snapshots', () => {
  fc.assert(
    fc.property(steps, (steps) => {
      let machine = new StoreMachine(sizes)
      let state = emptyStore
      for (const [given, asked, chance] of steps) {
        const one = nearby(given, state.revision)
        if (problemOf(one) !== null) continue
        const expected = executeInModel(state, one, 1)
        expect(execute(machine, one)).toEqual(expected.result)
        state = expected.state
        expect(ask(machine, asked)).toEqual(executeInModel(state, asked, 1).result)
        if (chance === 0) machine = restored(machine)
      }
    }),
    { numRuns: 200 },
  )
})

describe('watches', () => {
  const request: fc.Arbitrary<WatchRequest> = fc.record({
    keys,
    fromRevision: fc.option(fc.integer({ min: 1, max: 40 })),
    withPrevious: fc.boolean(),
    withoutPuts: fc.boolean(),
    withoutDeletions: fc.boolean(),
  })

  const action = fc.oneof(
    { weight: 8, arbitrary: command.map((one) => ({ kind: 'execute' as const, command: one })) },
    { weight: 2, arbitrary: request.map((one) => ({ kind: 'open' as const, request: one })) },
    { weight: 6, arbitrary: fc.nat().map((client) => ({ kind: 'take' as const, client })) },
    fc.constant({ kind: 'fallBehind' as const }),
    fc.constant({ kind: 'catchUp' as const }),
  )

  /** A client that only asks for messages after it was called. Each one is checked. */
  class Client {
    readonly watch: Watch
    readonly #watches: Watches
    readonly #rules: WatchCheck
    #isReady = true

    constructor({ watches }: StoreMachine, request: WatchRequest, history: StoreHistory) {
      const from = request.fromRevision ?? watches.revision + 1
      this.#watches = watches
      this.#rules = new WatchCheck(request, history, from)
      this.watch = watches.open(request, () => {
        this.#isReady = true
      })
    }

    /** Takes one message. Returns false if there is none. */
    take(): boolean {
      if (!this.#isReady) return false
      const { revision, compactRevision } = this.#watches
      const message = this.watch.take()
      if (message === null) {
        expect(this.#rules.progressed(revision)).toBeNull()
      } else if (message.kind === 'compacted') {
        expect(this.#rules.compacted(message.compactRevision)).toBeNull()
        // What follows is unknown to this client.
        this.#isReady = false
        return false
      } else if (message.kind === 'changes') {
        const { revision, changes } = message
        expect(this.#rules.reported(revision, changes, compactRevision)).toBeNull()
      }
      this.#isReady = message !== null
      return message !== null
    }
  }

  test('report all changes once, in order, also of slow clients and after snapshots', () => {
    fc.assert(
      fc.property(long(action), (actions) => {
        const [leader, follower] = [new StoreMachine(sizes), new StoreMachine(sizes)]
        const history = new StoreHistory()
        const clients: Client[] = []
        let isBehind = false
        for (const one of [...actions, { kind: 'catchUp' as const }]) {
          if (one.kind === 'execute' && problemOf(one.command) === null) {
            const command = nearby(one.command, history.last.revision)
            history.add(executeInModel(history.last, command, 1).state)
            leader.execute(command, 1)
            if (!isBehind) follower.execute(command, 1)
          }
          if (one.kind === 'open') clients.push(new Client(follower, one.request, history))
          if (one.kind === 'take') while (clients[one.client % clients.length]?.take());
          if (one.kind === 'fallBehind') isBehind = true
          if (one.kind === 'catchUp' && isBehind) {
            follower.restore(leader.snapshot())
            isBehind = false
          }
        }
        for (const client of clients) {
          while (client.take());
          // Otherwise it was not called for the last changes.
          expect(client.watch.isUpToDate).toBe(true)
          client.watch.close()
        }
        expect(follower.watches.size).toBe(0)
      }),
      { numRuns: 200 },
    )
  })

  const history = new StoreHistory()
  const two: StoreCommand = {
    kind: 'transaction',
    conditions: [],
    success: [put('b', '2'), put('a', '2')],
    failure: [],
  }
  const none = { kind: 'key', key: new Uint8Array([97]) } as const
  for (const one of [put('a', '1'), two, remove(none), put('a', '4')]) {
    history.add(executeInModel(history.last, one, 1).state)
  }
  const changes = (revision: number): Change[] => {
    return (history.at(revision)?.changes ?? []).map((entry) => {
      return { kind: entry.createRevision === 0 ? 'delete' : 'put', entry, previous: null }
    })
  }
  const rules = (): WatchCheck => new WatchCheck(defaultWatch, history, 2)

  test.each([
    ['a change that was already reported', [2, 2], /revision 2 after everything before 3/],
    ['changes in a wrong order', [3, 2], /revision 2 is missing/],
    ['a gap', [2, 4], /revision 3 is missing/],
  ])('must not report %s', (_, revisions, problem) => {
    const checked = rules()
    const problems = revisions.map((revision) => checked.reported(revision, changes(revision)))
    expect(problems.join(' ')).toMatch(problem)
  })

  test('must not divide a revision, or change the order in it', () => {
    const [first, second] = changes(3) as [Change, Change]
    for (const wrong of [[first], [second, first], [first, second, second]]) {
      const checked = rules()
      expect(checked.reported(2, changes(2))).toBeNull()
      expect(checked.reported(3, wrong)).toMatch(/it reports .* as revision 3, which is put "2"/)
    }
  })

  test('must not report progress before the changes, or changes after the progress', () => {
    expect(rules().progressed(2)).toBe('revision 2 is missing: put "1" to "a"')
    const checked = rules()
    expect(checked.reported(2, changes(2))).toBeNull()
    expect(checked.progressed(2)).toBeNull()
    expect(checked.reported(2, changes(2))).toMatch(/after everything before 3/)
  })

  test('must not be ended by a compaction that leaves what they need', () => {
    expect(rules().compacted(2)).toMatch(/needs only 2/)
    expect(rules().compacted(3)).toBeNull()
  })
})

describe('the checker', () => {
  /** Clients use a store at the same time. Some get no answer. */
  function historyOf(seed: number, count: number, distort: (result: StoreOutput) => StoreOutput) {
    const random = new Random(seed)
    const builder = new HistoryBuilder<StoreInput, StoreOutput>()
    const open: (() => void)[] = []
    const changes = new StoreHistory()
    for (let serial = 1; serial <= count; serial++) {
      const name = random.pick(['a', 'b', 'c'])
      const one = random.pick<StoreCommand>([
        put(name, `${serial},`),
        { kind: 'transaction', conditions: [], success: [put(name, `${serial},`)], failure: [] },
        remove(keysWithPrefix(put(name).key)),
        { ...defaultRange, keys: keysWithPrefix(put(name).key) },
      ])
      const id = builder.call(`c${serial}`, one)
      const { state, result } = executeInModel(changes.last, one, 1)
      const fate = random.pick(['lost', 'applied', ...Array<string>(8).fill('answered')])
      if (fate !== 'lost') changes.add(state)
      if (fate === 'answered') open.push(() => builder.return(id, distort(result)))
      while (open.length > random.integer(0, 5)) random.pick(open.splice(0, 1))()
    }
    for (const done of open) done()
    const last = builder.call('history', { kind: 'history' })
    builder.return(last, { kind: 'history', revisions: changes.revisions })
    return builder.build()
  }

  test('accepts histories of a store, in few steps for each operation', () => {
    for (const count of [100, 2000]) {
      const { verdict, steps } = check(
        storeModel,
        historyOf(count, count, (result) => result),
      )
      expect(verdict).toBe('ok')
      expect(steps).toBeLessThan(20 * count)
    }
  })

  test('rejects an answer that shows an old state', () => {
    const old: StoreOutput[] = []
    const history = historyOf(7, 500, (result) => {
      if (result.kind !== 'range' || result.count === 0) return result
      old.push(result)
      return old.length === 30 ? (old[5] as StoreOutput) : result
    })
    expect(check(storeModel, history).verdict).toBe('illegal')
  })
})
