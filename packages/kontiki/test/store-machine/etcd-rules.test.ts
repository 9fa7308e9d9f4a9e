/** The commands that only etcd's API makes: a revision can change a key several times. */
import { expect, test } from 'vitest'
import { key, prefix, put, range, remove } from '../../../../test/harness/store-requests.ts'
import {
  anonymous,
  decodeStoreResult,
  defaultWatch,
  encodeStoreRequest,
  everyKey,
  type Operation,
  problemOf,
  type StoreCommand,
  StoreMachine,
} from '../../src/store/machine/index.ts'

function transaction(...success: Operation[]): Operation & { kind: 'transaction' } {
  return { kind: 'transaction', conditions: [], success, failure: [] }
}

const lax = (...success: Operation[]) => ({ ...transaction(...success), isLax: true }) as const

test('the rules have no effect until the log has activated them', () => {
  const machine = new StoreMachine()
  const apply = (command: StoreCommand) => {
    return decodeStoreResult(machine.apply(encodeStoreRequest(command), { term: 1, index: 1 }))
  }
  const commands = [
    lax(remove(everyKey), put('a', '1')),
    transaction(transaction(range(everyKey, { sortsFirstKeys: true }))),
  ]
  for (const one of commands) expect(apply(one)).toEqual({ kind: 'error', code: 'malformed' })
  machine.features.activate(machine.features.offered.known)
  for (const one of commands) expect(apply(one)).toMatchObject({ succeeded: true })
  const strict = transaction(remove(everyKey), put('a', '2'))
  expect(apply(strict)).toEqual({ kind: 'error', code: 'duplicateKey' })
})

test('only what etcd overlooks and survives is accepted', () => {
  expect(problemOf(lax(remove(prefix('a')), put('a', '1')))).toBe('duplicateKey')
  const machine = new StoreMachine()
  machine.execute(put('a', '1'), 1)
  const keeping = lax(remove(everyKey), put('a', '', { value: null }))
  expect(machine.execute(keeping, 1)).toEqual({ kind: 'error', code: 'duplicateKey' })
})

test('readers between the steps see none of the changes of a key', () => {
  const machine = new StoreMachine({ blockUnits: 40, leafKeys: 4, stepWork: 1 })
  machine.execute({ kind: 'grantLease', leaseId: 1n, ttlSeconds: 10 }, 1)
  machine.execute(put('a', 'old', { leaseId: 1n }), 1)
  const read = () =>
    [range(key('a')), { kind: 'lease', leaseId: 1n } as const].map((one) => {
      return machine.answer(one)
    })
  const before = read()
  const command = lax(remove(everyKey), put('a', 'new', { leaseId: 1n }), remove(everyKey))
  let steps = 0
  for (const _ of machine.executeInSteps(command, 1, anonymous)) {
    expect(read()).toEqual(before)
    steps += 1
  }
  expect(steps).toBeGreaterThan(3)
})

test('a snapshot has all changes of the revision at which it is compacted', () => {
  const [machine, restored] = [new StoreMachine(), new StoreMachine()]
  machine.execute(put('a', 'old'), 1)
  machine.execute(lax(remove(everyKey), put('a', 'new')), 1)
  machine.execute({ kind: 'compact', revision: 3 }, 1)
  restored.restore(machine.snapshot())
  const changes = [{ kind: 'delete' }, { kind: 'put', entry: { createRevision: 3, version: 1 } }]
  for (const { watches } of [machine, restored]) {
    const watch = watches.open({ ...defaultWatch, fromRevision: 3 }, () => {})
    expect(watch.take()).toMatchObject({ changes })
  }
  expect(restored.describe().bytes).toBe(machine.describe().bytes)
})
