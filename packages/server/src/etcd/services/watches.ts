/**
 * etcd's service `Watch`: a stream with any number of watches. Each watch reads its changes from
 * the store's history only when the client can receive them. So a slow client buffers one message.
 */
import { once } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Answer, type BidirectionalCall, GrpcError, Status } from '@kontiki/grpc'
import { compareBytes } from 'kontiki/internal/base/bytes.js'
import { defaultStepWork, type Steps } from 'kontiki/internal/base/steps.js'
import {
  bytesOfChange,
  type Change,
  defaultRange,
  type KeyRange,
  type List,
  type WatchMessage,
} from 'kontiki/internal/store/machine/index.js'
import { decode, encode, type Given, type Message } from '../protocol/messages.ts'
import { endOfMessage, listed, responseOf } from '../protocol/responses.ts'
import type { EtcdBackend, Methods } from './backend.ts'
import { etcdErrorOf } from './errors.ts'
import { keysOf } from './key-values.ts'
import type { Requester } from './requester.ts'
import { eventOf, SharedEvents, type Subscriber, sharingKeyOf } from './shared-events.ts'

/** Returns the `Watch` handler. An idle watch can report its progress every `progressMs`. */
export function watchMethods(
  member: EtcdBackend,
  progressMs: number,
  watchesMax: number = defaultWatchesMax,
): Methods {
  const limits: WatchLimits = {
    free: watchesMax,
    largeSender: null,
    turnWork: 0,
    shared: new SharedEvents(member),
  }
  return {
    '/etcdserverpb.Watch/Watch': member.bidirectional(async (call, by) => {
      const stream = new WatchStream(member, call, by, progressMs, limits)
      try {
        await stream.serve()
      } finally {
        stream.close()
      }
    }),
  }
}

/** Maximum number of watches in all streams of a server. */
const defaultWatchesMax = 250_000

/** A watch with long keys counts as one more watch for every this many bytes of its keys. */
const keyBytesPerSlot = 1024

/** The limits that all streams of a server share. */
interface WatchLimits {
  /** How many more watches the server accepts. */
  free: number
  /** The only stream that may send large messages now. After a failover, many streams want to. */
  largeSender: WatchStream | null
  /** The work that all streams have done in this turn of the event loop, counted in changes. */
  turnWork: number
  readonly shared: SharedEvents
}

/** The id in responses that belong to no watch. */
const noWatchId = -1

/** Maximum number of watches ended by compaction that a stream tracks. Some are never canceled. */
const compactedIdsMax = 1024

/** How many messages a stream sends in one turn of the event loop. */
const messagesPerTurn = 100

/** The overhead of sending one message, in changes, which counts towards `turnWorkMax`. */
const workPerMessage = 4
const turnWorkMax = 2 * defaultStepWork

/** Messages are split above this size if the client asks for it. */
const fragmentBytesMax = 1.5 * 1024 * 1024

/**
 * The approximate size limit of a message with past revisions. `large` is only for watches that
 * allow fragments, because many clients refuse a message above 4 MiB.
 */
const historyBytes = { small: 256 * 1024, large: 8 * fragmentBytesMax }

/**
 * A stream with more than `watches` watches batches new revisions into messages of about `bytes`,
 * because clients pay more per message than per event. etcd also batches, once a watch is behind.
 */
const batching = { watches: 16, bytes: 16 * 1024 }

/**
 * In a stream that batches, a watch that has just received several events waits up to this long for
 * its next message. A watch that is behind, or has received a single event, does not wait.
 */
const batchDelayMs = 15

/** Go's names of gRPC status codes, for cancel reasons, which Go clients compare as text. */
const goStatusNames: Readonly<Partial<Record<Status, string>>> = {
  [Status.INVALID_ARGUMENT]: 'InvalidArgument',
  [Status.PERMISSION_DENIED]: 'PermissionDenied',
  [Status.UNAUTHENTICATED]: 'Unauthenticated',
}

interface OpenWatch extends Subscriber {
  readonly id: number
  readonly slots: number
  readonly allowsFragments: boolean
  /** The revision at which the watch was created. Changes up to it are history. */
  readonly createdAt: number
  readonly progressTimer: NodeJS.Timeout | undefined
  /** Whether changes were sent since the last report of progress. */
  hasSent: boolean
  /** The next message, if it was read early because a compaction would delete its changes. */
  prefetched: WatchMessage<List<Change>> | null
}

class WatchStream {
  readonly #member: EtcdBackend
  readonly #call: BidirectionalCall
  readonly #requester: () => Requester
  readonly #progressMs: number
  readonly #limits: WatchLimits
  readonly #watches = new Map<number, OpenWatch>()
  /** The ids of watches recently ended by a compaction. As in etcd, they exist until canceled. */
  readonly #compactedIds = new Set<number>()
  /** The watches that may have messages, in the order in which they are served. */
  readonly #readyWatches = new Set<OpenWatch>()
  /** The watches that have just received several events, and now wait for the batch timer. */
  readonly #delayedWatches = new Set<OpenWatch>()
  #batchTimer: NodeJS.Timeout | undefined
  /** The number of unanswered progress requests. While there are any, events are not delayed. */
  #progressRequests = 0
  /** The watch whose next message has been read from the store, but not yet written. */
  #sendingWatch: OpenWatch | null = null
  /** Resolves when the last request for progress is answered. */
  #progressAnswered: Promise<void> | undefined
  #isSending = false
  #nextId = 0

  constructor(
    member: EtcdBackend,
    call: BidirectionalCall,
    by: () => Requester,
    progressMs: number,
    limits: WatchLimits,
  ) {
    this.#member = member
    this.#call = call
    this.#requester = by
    this.#progressMs = progressMs
    this.#limits = limits
    member.machine.watches.onCompaction.add(this.#prefetchDelayed)
  }

  /** Receives requests until the call ends. */
  async serve(): Promise<void> {
    for await (const bytes of this.#call) {
      const request = decode('WatchRequest', bytes)
      // The member may have been current when the stream was opened.
      const mustWait = request.create_request !== null && this.#member.guard.mustWait('user')
      if (mustWait) await this.#member.waitForUsers(this.#call)
      const next = this.#member.itself.store.nextRevision(this.#call.signal)
      // A member that has just started waits for the current revision.
      this.#receive(request, (typeof next === 'number' ? next : await next) - 1)
      await this.#call.drained()
    }
    // The Java client closes a stream by ending its requests, and never cancels the call.
    if (this.#watches.size === 0) return this.#progressAnswered
    // Keep the call open: its watches continue after the client's last request.
    const { signal } = this.#call
    if (!signal.aborted) await once(signal, 'abort')
  }

  close(): void {
    this.#member.machine.watches.onCompaction.delete(this.#prefetchDelayed)
    for (const one of this.#watches.values()) this.#remove(one)
  }

  #receive(request: Message<'WatchRequest'>, revision: number): void {
    const { create_request: create, cancel_request: cancel } = request
    if (create !== null) this.#create(create, revision)
    else if (cancel !== null) this.#cancel(cancel.watch_id)
    else if (request.progress_request !== null) this.#progressAnswered = this.#answerProgress()
  }

  #create(request: Message<'WatchCreateRequest'>, revision: number): void {
    const { key, range_end: end, filters, start_revision: start } = request
    const { machine } = this.#member
    // Copy the keys, so that the watch does not keep the whole request buffer alive.
    const keys = keysOf(new Uint8Array(key.length === 0 ? [0] : key), new Uint8Array(end))
    const denial = this.#accessErrorFor(keys)
    const header = this.#member.header(denial === null ? revision : 0)
    const refusal = denial ?? this.#creationErrorFor(request, keys)
    if (refusal !== null) {
      const refused = { created: true, canceled: true, cancel_reason: refusal }
      this.#send({ header, watch_id: noWatchId, ...refused })
      return
    }
    const wanted = {
      keys,
      fromRevision: start === 0 ? revision + 1 : start,
      withPrevious: request.prev_kv,
      withoutPuts: filters.includes(0),
      withoutDeletions: filters.includes(1),
    }
    const reportProgress = (): void => this.#reportProgress(one)
    const id = request.watch_id === 0 ? this.#nextFreeId() : request.watch_id
    const one: OpenWatch = {
      id,
      idField: encode('WatchResponse', { watch_id: id }),
      watch: machine.watches.open(wanted, () => this.#wake(one)),
      subject: sharingKeyOf(request),
      slots: watchSlotsFor(request),
      allowsFragments: request.fragment,
      createdAt: revision,
      progressTimer: request.progress_notify
        ? setInterval(reportProgress, this.#progressMs).unref()
        : undefined,
      hasSent: false,
      prefetched: null,
    }
    this.#watches.set(one.id, one)
    this.#limits.free -= one.slots
    // Confirm the watch first, because clients ignore the events of an unconfirmed watch.
    this.#send({ header, watch_id: one.id, created: true })
    this.#wake(one)
  }

  /** Returns why a watch cannot be created, or null. */
  #creationErrorFor(request: Message<'WatchCreateRequest'>, keys: KeyRange): string | null {
    const { watch_id: id, start_revision: start } = request
    if (start < 0) return 'etcdserver: mvcc: required revision has been compacted'
    if (keys.kind === 'range' && keys.end !== null && compareBytes(keys.first, keys.end) >= 0) {
      return 'mvcc: watcher range is empty'
    }
    if (id !== 0 && this.#isIdTaken(id)) {
      return 'mvcc: duplicate watch ID provided on the WatchStream'
    }
    return watchSlotsFor(request) > this.#limits.free ? 'etcdserver: too many watches' : null
  }

  #isIdTaken(id: number): boolean {
    return this.#watches.has(id) || this.#compactedIds.has(id)
  }

  /** Returns the error text if the client is not logged in or may not read the keys; else null. */
  #accessErrorFor(keys?: KeyRange): string | null {
    if (!this.#member.machine.access.isEnabled) return null
    try {
      this.#requester().require(keys === undefined ? 'user' : { ...defaultRange, keys })
      return null
    } catch (cause) {
      const error = etcdErrorOf(cause)
      if (!(error instanceof GrpcError)) throw error
      return `rpc error: code = ${goStatusNames[error.code]} desc = ${error.message}`
    }
  }

  #nextFreeId(): number {
    while (this.#isIdTaken(this.#nextId)) this.#nextId += 1
    return this.#nextId++
  }

  #cancel(id: number): void {
    const one = this.#watches.get(id)
    if (one !== undefined) this.#remove(one)
    else if (!this.#compactedIds.delete(id)) return
    const header = this.#member.header(this.#accessErrorFor() === null ? this.#member.revision : 0)
    this.#send({ header, watch_id: id, canceled: true })
  }

  #remove(one: OpenWatch): void {
    clearInterval(one.progressTimer)
    one.watch.close()
    if (this.#watches.delete(one.id)) this.#limits.free += one.slots
    this.#readyWatches.delete(one)
    this.#delayedWatches.delete(one)
    one.prefetched = null
  }

  /** Marks a watch as ready. It is called while a command is applied, so sending is deferred. */
  #wake(one: OpenWatch): void {
    if (this.#delayedWatches.size > batching.watches && this.#delayedWatches.has(one)) return
    this.#readyWatches.add(one)
    if (this.#isSending) return
    this.#isSending = true
    queueMicrotask(() => void this.#sendReady())
  }

  async #sendReady(): Promise<void> {
    let sent = 0
    // This loop also visits the watches that are added to the set while it runs.
    for (const one of this.#readyWatches) {
      while (this.#limits.turnWork > turnWorkMax) await nextTurn()
      this.#readyWatches.delete(one)
      const isHistory = one.watch.nextRevision < one.createdAt
      const newBytes = this.#watches.size > batching.watches ? batching.bytes : 0
      const bytesWanted = isHistory ? this.#historyBytesFor(one) : newBytes
      const message = one.prefetched ?? this.#limits.shared.take(one, bytesWanted)
      one.prefetched = null
      if (message === null) continue
      const isBusy = message.kind === 'changes' && message.changes.length > 1 && !isHistory
      if (isBusy && one.watch.isUpToDate && newBytes > 0) this.#delayNextMessage(one)
      else this.#readyWatches.add(one)
      this.#countWork(message)
      const reported = message.kind === 'searching' || this.#sendWatchMessage(one, message)
      const canSend = typeof reported === 'boolean' ? reported : await reported
      sent += 1
      // Reading history is slow, so queue behind other long work, which runs one step per turn.
      if (isHistory || message.kind === 'searching') await this.#member.store.timeSlice(pause())
      else if (sent % messagesPerTurn === 0) await nextTurn()
      // `drained` rejects if the call has ended.
      if (!canSend) await this.#call.drained().catch(() => this.close())
    }
    this.#isSending = false
    if (this.#limits.largeSender === this) this.#limits.largeSender = null
  }

  #delayNextMessage(one: OpenWatch): void {
    if (this.#progressRequests > 0) return
    this.#delayedWatches.add(one)
    this.#batchTimer ??= setTimeout(() => this.#releaseDelayed(), batchDelayMs)
  }

  #releaseDelayed(): void {
    clearTimeout(this.#batchTimer)
    this.#batchTimer = undefined
    const served = [...this.#delayedWatches]
    this.#delayedWatches.clear()
    for (const one of served) this.#wake(one)
  }

  /** Reads the events of delayed watches before a compaction deletes those events. */
  readonly #prefetchDelayed = (): void => {
    for (const one of this.#delayedWatches) {
      one.prefetched ??= this.#limits.shared.take(one, historyBytes.small)
    }
    this.#releaseDelayed()
  }

  #countWork(message: WatchMessage<List<Change>>): void {
    const limits = this.#limits
    if (limits.turnWork === 0) setImmediate(endTurn, limits)
    limits.turnWork +=
      message.kind === 'changes' ? workPerMessage + message.changes.length : defaultStepWork
  }

  #historyBytesFor({ allowsFragments }: OpenWatch): number {
    if (!allowsFragments) return historyBytes.small
    this.#limits.largeSender ??= this
    return this.#limits.largeSender === this ? historyBytes.large : historyBytes.small
  }

  /** Sends a watch's message. Returns false if the client does not read fast enough. */
  #sendWatchMessage(
    one: OpenWatch,
    message: Exclude<WatchMessage<List<Change>>, { kind: 'searching' }>,
  ): boolean | Promise<boolean> {
    const { id: watch_id } = one
    const cancel_reason = this.#accessErrorFor(one.watch.request.keys)
    if (cancel_reason !== null) return this.#endWatch(one, cancel_reason)
    if (message.kind === 'compacted') {
      this.#remove(one)
      const [oldest = watch_id] = this.#compactedIds
      if (this.#compactedIds.add(watch_id).size > compactedIdsMax) this.#compactedIds.delete(oldest)
      const { compactRevision: compact_revision } = message
      const header = this.#member.header(0)
      return this.#send({ header, watch_id, canceled: true, compact_revision })
    }
    one.hasSent = true
    const response = this.#limits.shared.responseOf(one, message)
    if (response !== null) return this.#call.write(response)
    const header = this.#member.header(message.revision)
    this.#sendingWatch = one
    const answers = this.#member.timeSlice(this.#call, responsesOf(one, header, message.changes))
    if (!(answers instanceof Promise)) return this.#write(one, answers)
    return answers.then(
      (late) => this.#write(one, late),
      (error: Error) => this.#write(one, []) && this.#endWatch(one, error.message),
    )
  }

  /** Writes all fragments together, because clients lose them if another message comes between. */
  #write(one: OpenWatch, answers: readonly Answer[]): boolean {
    this.#sendingWatch = null
    const isCanceled = this.#watches.get(one.id) !== one
    return isCanceled || answers.map((answer) => this.#call.write(answer)).every(Boolean)
  }

  #endWatch(one: OpenWatch, cancel_reason: string): boolean {
    if (this.#watches.get(one.id) !== one) return true
    this.#remove(one)
    const header = this.#member.header(0)
    return this.#send({ header, watch_id: one.id, canceled: true, cancel_reason })
  }

  /** Whether a watch has reported every change up to the current revision of this member. */
  #isCaughtUp({ watch, prefetched }: OpenWatch): boolean {
    if (this.#sendingWatch?.watch === watch || prefetched !== null) return false
    const { revision } = this.#member.machine.watches
    return watch.isUpToDate && (watch.request.fromRevision ?? 0) <= revision + 1
  }

  #reportProgress(one: OpenWatch): void {
    if (!one.hasSent && this.#isCaughtUp(one)) this.#sendProgress(one.id)
    one.hasSent = false
  }

  /** Answers a progress request if all watches are up to date. Otherwise the client asks again. */
  async #answerProgress(): Promise<void> {
    const waiting = this.#delayedWatches.size
    this.#progressRequests += 1
    this.#releaseDelayed()
    for (let sent = 0; sent < waiting; sent += messagesPerTurn) await nextTurn()
    // The client may have made a change that this member has not applied yet.
    await this.#member.catchUp().catch(() => {})
    this.#progressRequests -= 1
    const watches = [...this.#watches.values()]
    if (watches.every((one) => this.#isCaughtUp(one))) this.#sendProgress(noWatchId)
  }

  #sendProgress(id: number): void {
    if (this.#accessErrorFor() !== null) return
    const { revision } = this.#member.machine.watches
    this.#send({ header: this.#member.header(revision), watch_id: id })
  }

  #send(response: Given<'WatchResponse'>): boolean {
    return this.#call.write(encode('WatchResponse', response))
  }
}

function endTurn(limits: WatchLimits): void {
  limits.turnWork = 0
  limits.shared.clear()
}

function watchSlotsFor({ key, range_end: end }: Message<'WatchCreateRequest'>): number {
  return 1 + Math.floor((key.length + end.length) / keyBytesPerSlot)
}

/** Returns the message with these changes, or its fragments if the client has asked for those. */
function* responsesOf(
  { id: watch_id, allowsFragments }: OpenWatch,
  header: Uint8Array,
  changes: List<Change>,
): Steps<Answer[]> {
  const answers: Answer[] = []
  for (let start = 0, end = changes.length; start < changes.length; start = end) {
    if (start > 0) yield
    if (allowsFragments) end = yield* endOfMessage(changes, start, bytesOfChange, fragmentBytesMax)
    const events = listed(changes, eventOf, start, end)
    const fragment = end < changes.length
    answers.push(yield* responseOf('WatchResponse', { header, watch_id, fragment, events }))
  }
  return answers
}

function* pause(): Steps<void> {
  yield
}
