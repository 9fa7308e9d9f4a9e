/** Random requests over few keys, leases and revisions, so that they often concern each other. */
import fc from 'fast-check'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  type Condition,
  type KeyRange,
  keysWithPrefix,
  type Operation,
  type StoreCommand,
  type StoreQuery,
} from 'kontiki/internal/store/machine/index.js'

const byte = fc.constantFrom(0, 1, 97, 98, 255)
/** Longer keys have many bytes in common, which the index makes use of. */
export const key: fc.Arbitrary<Uint8Array> = fc
  .tuple(fc.constantFrom('', 'a', 'prefix/'), fc.array(byte, { minLength: 1, maxLength: 3 }))
  .map(([prefix, rest]) => Uint8Array.from([...utf8Encode(prefix), ...rest]))
const value = fc.uint8Array({ maxLength: 20 })
const leaseId = fc.constantFrom(1n, -2n, 2n ** 62n + 5n)
const revision = fc.oneof(fc.constant(0), fc.nat({ max: 30 }))

export const keys: fc.Arbitrary<KeyRange> = fc.oneof(
  { weight: 3, arbitrary: key.map((one) => ({ kind: 'key' as const, key: one })) },
  fc.record({ kind: fc.constant('range' as const), first: key, end: fc.option(key) }),
  fc.constantFrom('', 'a', 'prefix/').map((prefix) => keysWithPrefix(utf8Encode(prefix))),
)

const range = fc.record({
  kind: fc.constant('range' as const),
  keys,
  revision,
  limit: fc.constantFrom(0, 0, 1, 3),
  sortBy: fc.constantFrom('key', 'key', 'version', 'createRevision', 'modRevision', 'value'),
  descending: fc.boolean(),
  minModRevision: revision,
  maxModRevision: revision,
  minCreateRevision: revision,
  maxCreateRevision: revision,
  keysOnly: fc.boolean(),
  countOnly: fc.boolean(),
}) as fc.Arbitrary<StoreQuery & { kind: 'range' }>

const put = fc.record({
  kind: fc.constant('put' as const),
  key,
  value: fc.option(value, { freq: 8 }),
  leaseId: fc.option(fc.oneof({ weight: 4, arbitrary: fc.constant(0n) }, leaseId), { freq: 8 }),
  withPrevious: fc.boolean(),
})

const deletion = fc.record({
  kind: fc.constant('delete' as const),
  keys,
  withPrevious: fc.boolean(),
})

const comparison = fc.constantFrom('equal', 'notEqual', 'less', 'greater')
const condition = fc.oneof(
  fc.record({
    keys,
    comparison,
    target: fc.constantFrom('version', 'createRevision', 'modRevision'),
    operand: fc.integer({ min: -1, max: 30 }),
  }),
  fc.record({ keys, comparison, target: fc.constant('leaseId'), operand: leaseId }),
  fc.record({ keys, comparison, target: fc.constant('value'), operand: value }),
) as fc.Arbitrary<Condition>

export const operation: fc.Arbitrary<Operation> = fc.letrec<{ operation: Operation }>((tie) => {
  const operations = fc.array(tie('operation'), { maxLength: 3 })
  const transaction = fc.record({
    kind: fc.constant('transaction' as const),
    conditions: fc.array(condition, { maxLength: 2 }),
    success: operations,
    failure: operations,
  })
  return { operation: fc.oneof({ maxDepth: 3 }, put, range, deletion, transaction) }
}).operation

export const command: fc.Arbitrary<StoreCommand> = fc.oneof(
  { weight: 6, arbitrary: put },
  { weight: 6, arbitrary: operation },
  fc.record({ kind: fc.constant('batch' as const), puts: fc.array(put, { maxLength: 4 }) }),
  fc.record({ kind: fc.constant('compact' as const), revision }),
  fc.record({ kind: fc.constant('grantLease' as const), leaseId, ttlSeconds: fc.nat() }),
  fc.record({
    kind: fc.constant('revokeLease' as const),
    leaseId,
    term: fc.constantFrom(null, null, 1, 2),
  }),
  fc.record({
    kind: fc.constant('publish' as const),
    serverId: fc.constantFrom('a', 'b'),
    urls: fc.array(fc.string(), { maxLength: 2 }),
  }),
  // Mostly enough for some of the keys.
  fc.record({
    kind: fc.constant('setQuota' as const),
    quotaBytes: fc.constantFrom(200, 1000, 3000, 2 ** 31),
  }),
  fc.record({ kind: fc.constant('setAlarm' as const), isFull: fc.boolean() }),
)

export const query: fc.Arbitrary<StoreQuery> = fc.oneof(
  { weight: 4, arbitrary: range },
  fc.record({ kind: fc.constantFrom('lease' as const, 'renewLease' as const), leaseId }),
  fc.record({
    kind: fc.constant('changes' as const),
    keys,
    from: fc.record({ revision, skip: fc.constantFrom(0, 0, 1) }),
  }),
  range.map(({ keys, revision, limit, keysOnly }) => {
    return { kind: 'page' as const, keys, revision, limit, keysOnly }
  }),
  fc.constant({ kind: 'leases' as const }),
  fc.constant({ kind: 'stats' as const }),
)

/** Lets compactions concern a revision of the recent past, because most others are refused. */
export function nearby(command: StoreCommand, revision: number): StoreCommand {
  if (command.kind !== 'compact') return command
  return { kind: 'compact', revision: Math.max(0, revision - (command.revision % 4)) }
}

/** Many of these, because mistakes show only after a number of changes. */
export function long<T>(one: fc.Arbitrary<T>): fc.Arbitrary<T[]> {
  return fc.array(one, { maxLength: 80, size: 'max' })
}
