/**
 * Reads and encodes events once for all watches that report the same ones. Many clients watch the
 * same keys, and their watches then differ only in their ids.
 */
import { latin1Decode } from 'kontiki/internal/base/bytes.js'
import type { Change, List, Watch, WatchMessage } from 'kontiki/internal/store/machine/index.js'
import { encode, type Given, type Message } from '../protocol/messages.ts'
import { listed, smallResponseOf } from '../protocol/responses.ts'
import type { EtcdBackend } from './backend.ts'
import { keyValueOf } from './key-values.ts'

/** A watch, with the data that it needs to share encoded responses with other watches. */
export interface Subscriber {
  readonly watch: Watch
  /** The watch's keys and filters as a string. Watches with equal subjects get equal events. */
  readonly subject: string
  /** The encoded field `watch_id`, for insertion into a shared response. */
  readonly idField: Uint8Array
}

type TakenMessage = WatchMessage<List<Change>>

/** A small watch message, cached with its encoding for other watches with the same subject. */
interface CachedMessage {
  readonly message: TakenMessage
  /** The `nextRevision` of the watch before and after it took the message. */
  readonly from: number
  readonly to: number
  readonly bytesWanted: number
  /** The store's revision when the message was taken. */
  readonly storeRevision: number
  /** The encoded response up to the watch id. `events` is the part after the id. */
  readonly start: Uint8Array
  readonly events: Uint8Array
}

export class SharedEvents {
  readonly #member: EtcdBackend
  /** The most recent message for each `subject` (the keys and filters of a watch). */
  readonly #lastMessages = new Map<string, CachedMessage>()

  constructor(member: EtcdBackend) {
    this.#member = member
  }

  /** Takes a watch's next message, like `takeListed`, but reuses a cached one if possible. */
  take({ watch, subject }: Subscriber, bytesWanted: number): TakenMessage | null {
    if (watch.isUpToDate) return null
    const from = watch.nextRevision
    const storeRevision = this.#member.machine.watches.revision
    const last = this.#lastMessages.get(subject)
    const isCurrent = last?.storeRevision === storeRevision
    if (isCurrent && last.from === from && last.bytesWanted === bytesWanted) {
      watch.skipTo(last.to)
      return last.message
    }
    const message = watch.takeListed(bytesWanted)
    if (message?.kind !== 'changes') return message
    const events = smallResponseOf('WatchResponse', { events: listed(message.changes, eventOf) })
    if (events === null) return message
    const start = encode('WatchResponse', { header: this.#member.header(message.revision) })
    const to = watch.nextRevision
    this.#lastMessages.set(subject, {
      message,
      from,
      to,
      bytesWanted,
      storeRevision,
      start,
      events,
    })
    return message
  }

  /** Returns the response for the message that a watch has just taken; null if it is large. */
  responseOf({ subject, idField }: Subscriber, message: TakenMessage): Uint8Array | null {
    const last = this.#lastMessages.get(subject)
    return last?.message === message ? Buffer.concat([last.start, idField, last.events]) : null
  }

  /** Empties the cache. Call it after each turn of the event loop in which `take` was called. */
  clear(): void {
    this.#lastMessages.clear()
  }
}

export function sharingKeyOf(request: Message<'WatchCreateRequest'>): string {
  const { key, range_end, prev_kv, filters } = request
  const options = [prev_kv, filters.includes(0), filters.includes(1)].map(Number).join('')
  return [options, key.length, latin1Decode(key) + latin1Decode(range_end)].join()
}

export function eventOf({ kind, entry, previous }: Change): Given<'Event'> {
  return {
    type: kind === 'put' ? 0 : 1,
    kv: keyValueOf(entry),
    prev_kv: previous === null ? null : keyValueOf(previous),
  }
}
