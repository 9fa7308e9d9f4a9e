/**
 * Decides when two states of a server are the same. The fingerprint covers every field that is not
 * listed here, so a new field of the core counts without a change to the explorer. Only private
 * fields (`#name`) have to be added by hand.
 */
import { Fifo } from 'kontiki/internal/base/fifo.js'
import {
  ConfigurationHistory,
  CourseCredit,
  InflightWindow,
  Log,
  type Peer,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Packet } from './actions.ts'
import { Fingerprint } from './fingerprints.ts'
import type { ModelServer } from './model-server.ts'
import { isTimed } from './scope.ts'

/**
 * Fields that are not state: constants, the time of the previous step, and counters that grow
 * without a limit. The core only compares the ids of saves with each other, which the queue of
 * saves reflects, and only reports a learner's `round`.
 */
const notState = ['options', 'configured', 'random', 'now', 'lastSaveId', 'lastSavedId', 'round']

/*
 * The reduction `ignoresBookkeeping` merges states that differ only in the fields below. In a
 * scope, none of them influences another field or a message, so merged states have the same future.
 */

const bookkeeping = [
  // These only lead to notices, or are read outside of the core.
  'acknowledged',
  'reportedConfigurationIndex',
  'wasMember',
  // These matter only after seconds of a stalled disk, link or state machine. No scope has that.
  'progress',
  'saveMs',
  'condition',
  'tookOverAt',
  // This lets a server answer a request again, which a repetition of the request also does.
  'refusedPreVote',
]

/** Without clocks, every wait is over, and each contact has the same time. */
const timers = ['electionDeadline', 'leaderContactAt', 'delayedBefore']

/** Returns a field of a peer, without the bookkeeping that its other fields make irrelevant. */
function reducedFieldOf(peer: Peer, field: keyof Peer): unknown {
  // Only the course's protocol reads this, and a peer that has echoed an id never returns to it.
  if (field === 'course' && peer.echoes === true) return null
  // `known` is only compared with the index of the peer's removal, which will be higher.
  if (field === 'commit' && peer.departsAt === null) return { ...peer.commit, known: 0 }
  return peer[field]
}

const ignoredFields = {
  none: new Set<string>(),
  full: new Set(notState),
  timed: new Set([...notState, ...bookkeeping]),
  untimed: new Set([...notState, ...bookkeeping, ...timers]),
}

/** Returns the fingerprint of a server, without the messages that wait for its saves. */
export function fingerprintOfServer(server: ModelServer, ignoresBookkeeping: boolean): string {
  const { driver, seed, consumedPackets, scope } = server
  const { state } = driver.raft
  const saves = driver.saves.map((save) => [
    [save.currentTerm, save.votedFor, save.snapshot, save.truncateFrom, save.entries],
    [save.lastIndex, save.lastTerm, save.epoch === state.log.epoch],
  ])
  const reduced = isTimed(scope) ? ignoredFields.timed : ignoredFields.untimed
  const hash = new ValueHash(ignoresBookkeeping ? reduced : ignoredFields.full, ignoresBookkeeping)
  hash.add([state, saves, seed, consumedPackets, driver.now, driver.disk, driver.applied])
  hash.add([driver.chunks, driver.receivedBytes, driver.unfinishedSnapshot])
  hash.add([driver.forgetfulPeers, driver.inputsUntilEffects])
  return hash.digest()
}

/** Returns the fingerprint of a packet. Its only bookkeeping is a follower's `condition`. */
export function fingerprintOfPacket(packet: Packet, ignoresBookkeeping: boolean): string {
  const hash = new ValueHash(ignoresBookkeeping ? ignoredFields.timed : ignoredFields.none, false)
  hash.add(packet)
  return hash.digest()
}

/** Returns the fingerprint of plain data, with all its fields. */
export function fingerprintOf(value: unknown): string {
  const hash = new ValueHash(ignoredFields.none, false)
  hash.add(value)
  return hash.digest()
}

/** Markers for everything that is not a small number. No counter or index is negative. */
const marker = { end: -1, true: -2, false: -3, nothing: -4, infinity: -5, minusInfinity: -6 }

/** Hashes nested values by their content. */
class ValueHash {
  readonly #fingerprint = new Fingerprint()
  readonly #ignoredFields: ReadonlySet<string>
  readonly #reducesPeers: boolean

  constructor(ignored: ReadonlySet<string>, reducesPeers: boolean) {
    this.#ignoredFields = ignored
    this.#reducesPeers = reducesPeers
  }

  digest(): string {
    return `${this.#fingerprint.high} ${this.#fingerprint.low}`
  }

  add(value: unknown): void {
    if (typeof value === 'number') this.#addNumber(value)
    else if (typeof value === 'string') this.#addString(value)
    else if (typeof value === 'boolean') this.#fingerprint.mix(value ? marker.true : marker.false)
    else if (value === null || value === undefined) this.#fingerprint.mix(marker.nothing)
    else if (Array.isArray(value)) this.#addList(value)
    else if (ArrayBuffer.isView(value)) this.#addList(value as Uint8Array)
    else this.#addObject(value)
  }

  #addNumber(value: number): void {
    if (value === (value | 0)) this.#fingerprint.mix(value)
    else if (Number.isFinite(value)) this.#addString(String(value))
    else this.#fingerprint.mix(value > 0 ? marker.infinity : marker.minusInfinity)
  }

  #addString(text: string): void {
    for (let at = 0; at < text.length; at++) this.#fingerprint.mix(text.charCodeAt(at))
    this.#fingerprint.mix(marker.end)
  }

  #addList(items: ArrayLike<unknown>): void {
    for (let at = 0; at < items.length; at++) this.add(items[at])
    this.#fingerprint.mix(marker.end)
  }

  #addObject(object: object): void {
    const content = object.constructor === Object ? null : privateContentOf(object)
    if (content !== null) {
      this.#addList(content)
      return
    }
    const peer = this.#reducesPeers && 'echoes' in object ? (object as Peer) : null
    for (const field in object) {
      if (this.#ignoredFields.has(field)) continue
      if (peer === null) this.add((object as Record<string, unknown>)[field])
      else this.add(reducedFieldOf(peer, field as keyof Peer))
    }
    this.#fingerprint.mix(marker.end)
  }
}

/** Returns the content of an object that has no public fields for it; null for other objects. */
function privateContentOf(object: object): readonly unknown[] | null {
  if (object instanceof Map) return [...object]
  if (object instanceof Set) return [...object].sort()
  if (object instanceof CourseCredit) return object.counts
  if (object instanceof ConfigurationHistory) return [object.newestIndex, object.previous]
  if (object instanceof InflightWindow) return object.requests
  if (object instanceof Log) return contentOfLog(object)
  if (!(object instanceof Fifo)) return null
  const items = object.takeAll()
  for (const item of items) object.push(item)
  return items
}

function contentOfLog(log: Log): readonly unknown[] {
  const { baseIndex, tailIndex, lastIndex, stored } = log
  // `stored` keeps the terms of the entries before the tail in a private field.
  const terms = Array.from({ length: tailIndex - baseIndex }, (_, at) => log.termAt(baseIndex + at))
  return [baseIndex, terms, stored, log.slice(tailIndex, lastIndex + 1)]
}
