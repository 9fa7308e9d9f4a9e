/**
 * Brings answers into a form in which they can be compared. docs/guide/etcd.md lists the
 * differences from the current version of etcd. Kontiki follows that version, so unlike in 3.4:
 *
 * - A transaction with several faults fails with the error of the first one. If a put needs both a
 *   lease and a key that do not exist, the error names the lease.
 * - A watch that starts at the last compaction receives the deletions of that revision.
 * - A watch receives progress notifications only when it has caught up.
 * - A watch with a negative start revision is refused.
 */
import type { Given, Message } from '../../src/etcd/protocol/messages.ts'
import { leaseIds, type Request } from './requests.ts'

// biome-ignore lint/suspicious/noExplicitAny: the parts of any message
export type Plain = any

/** Returns a message with texts for bytes and ids. Of a header, only the revision remains. */
export function plain(value: unknown): Plain {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1')
  if (typeof value === 'bigint') return String(value)
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value
  const fields: Plain = {}
  // A decoded message inherits the fields that it lacks.
  for (const name in value) {
    const field = (value as Plain)[name]
    if (field !== null) fields[name] = name === 'header' ? field.revision : plain(field)
  }
  return fields
}

/** Returns a response without what depends on time or chance. */
export function comparable({ method, body }: Request, response: object): Plain {
  const answer = plain(response)
  if (method === 'KV/Range') ignoreTies(body, answer)
  if (method === 'KV/Txn') ignoreTiesIn(body, answer)
  if (method === 'Lease/LeaseTimeToLive') {
    answer.keys.sort()
    if (answer.TTL > 0 && answer.TTL <= answer.grantedTTL) answer.TTL = 'running'
  }
  if (method === 'Lease/LeaseLeases') {
    const listed = answer.leases.map(({ ID }: Plain) => BigInt(ID))
    answer.leases = leaseIds.filter((id) => listed.includes(id)).map(String)
  }
  return answer
}

/** Go's sort keeps the order of equal items only up to this number. */
const stableMax = 12

const sortFields = ['key', 'version', 'create_revision', 'mod_revision', 'value']

function ignoreTies({ sort_target = 0 }: Given<'RangeRequest'>, answer: Plain): void {
  if (!sort_target || answer.count <= stableMax) return
  answer.order = answer.kvs.map((one: Plain) => one[sortFields[sort_target] as string])
  // A limit can cut through equal keys.
  answer.kvs = answer.more ? [] : answer.kvs.sort((a: Plain, b: Plain) => (a.key < b.key ? -1 : 1))
}

function ignoreTiesIn(request: Plain, answer: Plain): void {
  for (const [at, one] of (answer.succeeded ? request.success : request.failure).entries()) {
    const { response_range, response_txn } = answer.responses[at] ?? {}
    if (one.request_range && response_range) ignoreTies(one.request_range, response_range)
    if (one.request_txn && response_txn) ignoreTiesIn(one.request_txn, response_txn)
  }
}

/**
 * Whether the errors differ as between etcd 3.4 and later versions. If a request has several
 * faults, 3.4 reports those of puts before those of ranges, and a missing key before a lease.
 */
export function isOtherFault({ method, body }: Request, ours: Plain, theirs: Plain): boolean {
  const [key, lease, revision] = [/key not found/, /lease not found/, /required revision/]
  if (key.test(theirs.error) && lease.test(ours.error)) {
    return /"lease":"\d+","prev_kv":\w+,"ignore_value":true/.test(JSON.stringify(plain(body)))
  }
  const isOfPut = key.test(theirs.error) || lease.test(theirs.error)
  return method === 'KV/Txn' && isOfPut && revision.test(ours.error)
}

/** etcd 3.4 does not report all changes of the revision at which it has compacted. */
export function reliableEvents(
  { events }: Message<'WatchResponse'>,
  compactRevision: number,
): Plain[] {
  const isLost = ({ type, kv }: Plain) => type === 1 && kv.mod_revision === compactRevision
  return plain(events).filter((event: Plain) => !isLost(event))
}
