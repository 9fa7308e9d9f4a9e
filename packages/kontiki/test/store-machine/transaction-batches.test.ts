/** A batch of transactions has the effects and the results of its transactions alone. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { command, long, operation } from '../../../../test/harness/arbitrary-requests.ts'
import { decodeKvCommand } from '../../src/cluster/first-release/index.ts'
import {
  type AccessChange,
  accessFeature,
  anonymous,
  batchBytesMax,
  clusterMember,
  decodeStoreResult,
  decodeTransactionResults,
  defaultRange,
  encodeStoreRequest,
  encodeTransactions,
  expiryFeature,
  type Operation,
  type Principal,
  PrincipalPrefix,
  type StoreCommand,
  transactionBatchesFeature,
  writeStoreSnapshot,
} from '../../src/store/machine/index.ts'
import { context, Leader, one, put, stateOf } from './dated-store.ts'

const features = [accessFeature, expiryFeature, transactionBatchesFeature]

function transaction(...success: Operation[]): StoreCommand {
  return { kind: 'transaction', conditions: [], success, failure: [] }
}

const get = (name: string) => transaction({ ...defaultRange, keys: one(name) })

function apply(machine: Leader, commands: StoreCommand[], by: Principal = anonymous): Uint8Array {
  const batch = encodeTransactions(commands.map(encodeStoreRequest))
  return machine.apply(machine.stamped(new PrincipalPrefix(by).before(batch)), context)
}

/** Returns the kind or the error of each result, or the error of the whole batch. */
function outcomes(response: Uint8Array): unknown {
  const outcome = (bytes: Uint8Array) => {
    const result = decodeStoreResult(bytes)
    return result?.kind === 'error' ? result.code : result?.kind
  }
  return decodeTransactionResults(response)?.map(outcome) ?? outcome(response)
}

test('any transactions have the same results and effects in a batch as alone', () => {
  const transactions = fc.array(operation.map((one) => transaction(one)))
  const quota = fc.constantFrom(500, 2000, 2 ** 30)
  fc.assert(
    fc.property(long(command), quota, transactions, (before, quotaBytes, all) => {
      fc.pre(encodeTransactions(all.map(encodeStoreRequest)).length <= batchBytesMax)
      const sizes = { blockUnits: 40, leafKeys: 4, stepWork: 4 }
      const [shared, alone] = [new Leader(features, sizes), new Leader(features)]
      for (const machine of [shared, alone]) {
        for (const one of before) machine.run(one)
        machine.run({ kind: 'setQuota', quotaBytes })
      }
      const results = decodeTransactionResults(apply(shared, all))
      expect(results?.map(decodeStoreResult)).toEqual(all.map((one) => alone.run(one)))
      expect(stateOf(shared)).toBe(stateOf(alone))
    }),
    { numRuns: 40 },
  )
})

test('the stored bytes of a batch and of its result do not change', () => {
  const batch = Buffer.from('01180e0104000102016101000100000000', 'hex')
  const machine = new Leader(features)
  expect(
    Buffer.from(encodeTransactions([encodeStoreRequest(transaction(put('a')))])).toString('hex'),
  ).toBe(batch.toString('hex'))
  expect(Buffer.from(machine.apply(batch, context)).toString('hex')).toBe('010e080104020101020200')
  expect(machine.describeCommand(batch)).toBe('put a')
})

test('before the activation a batch changes nothing, as in a release without batches', () => {
  const machine = new Leader([expiryFeature])
  machine.run(put('overdue', 10))
  machine.dateMs += 10
  expect(outcomes(apply(machine, [transaction(put('a'))]))).toBe('malformed')
  expect(machine.names()).toEqual(['overdue'])
  machine.features.activate(machine.features.offered.known)
  expect(outcomes(apply(machine, [transaction(put('a'))]))).toEqual(['transaction'])
  expect(machine.names()).toEqual(['a'])
})

test('each key expires by the timestamp of its batch', () => {
  const machine = new Leader(features)
  apply(machine, [transaction(put('a', 10)), transaction(put('b', 11))])
  machine.dateMs += 10
  machine.run({ kind: 'expire' })
  expect(machine.names()).toEqual(['b'])
})

test('a batch takes only transactions, and only up to its size', () => {
  const machine = new Leader(features)
  const others = [put('a'), { kind: 'setQuota', quotaBytes: 1 } as const, transaction(put('b'))]
  expect(outcomes(apply(machine, others))).toBe('malformed')
  // The rules of etcd are not active.
  const lax = { ...transaction(put('a')), isLax: true } as StoreCommand
  const mixed = apply(machine, [lax, transaction(put('b'))])
  expect(outcomes(mixed)).toEqual(['malformed', 'transaction'])
  const long = transaction(put('c', undefined, 'x'.repeat(batchBytesMax)))
  expect(outcomes(apply(machine, [long]))).toBe('malformed')
  expect(machine.names()).toEqual(['b'])
})

test('a put of the key-value machine with the header and lengths of a batch is malformed', () => {
  // Its client learns from that error that the servers were migrated to the store.
  const bytes = Buffer.from(`\x01\x18${'6'.repeat(24)}\x1d${'x'.repeat(29)}\x00`)
  expect(decodeKvCommand(bytes)?.kind).toBe('put')
  expect(outcomes(new Leader(features).apply(bytes, context))).toBe('malformed')
})

test.each([
  [40_000, 'transaction'],
  [2_000_000, 'large'],
])('a batch ends after a result of %i bytes', (length, kind) => {
  const machine = new Leader(features)
  machine.run(put('a', undefined, 'x'.repeat(length)))
  const response = apply(machine, [get('missing'), get('a'), transaction(put('b'))])
  expect(outcomes(response)).toEqual(['transaction', kind])
  expect(machine.names()).toEqual(['a'])
})

test('a full batch of the shortest operations that read nothing does not end early', () => {
  const machine = new Leader(features)
  const revision = 2 ** 52
  const header = { ...machine.snapshotHeader(), revision, compactRevision: revision }
  machine.restore(writeStoreSnapshot(header, []))
  const nested = transaction(...Array(100).fill(transaction()))
  expect(outcomes(apply(machine, Array(10).fill(nested)))).toHaveLength(10)
})

test('each transaction needs its own permissions', () => {
  const machine = new Leader(features)
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: '' },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'addUser', user: 'app', passwordHash: '' },
    { action: 'addRole', role: 'app' },
    { action: 'grantRole', user: 'app', role: 'app' },
    { action: 'grantPermission', role: 'app', type: 'write', keys: one('own') },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) machine.run({ kind: 'access', change }, clusterMember)
  const all = [transaction(put('foreign')), transaction(put('own')), get('own')]
  expect(outcomes(apply(machine, all))).toBe('userEmpty')
  const app: Principal = { kind: 'user', name: 'app', passwordRevision: 0 }
  expect(outcomes(apply(machine, all, app))).toEqual([
    'permissionDenied',
    'transaction',
    'permissionDenied',
  ])
  expect(machine.names()).toEqual(['own'])
})
