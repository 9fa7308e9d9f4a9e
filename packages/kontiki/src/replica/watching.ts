/**
 * Answers the `watch` requests of clients: queries that wait until the state machine has something
 * new. Every server answers them, from the entries that it has applied. A server that finds no
 * leader for some time sends these clients to another one, because it may be cut off.
 */
import { Fifo } from '../base/fifo.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds, Notice } from '../raft/index.ts'
import { type SessionMachine, textOf, type WaitingQuery } from '../state-machine/index.ts'
import { type Failure, type RequestOf, responseTo } from '../wire/index.ts'
import type { ServiceOptions } from './client-service.ts'
import type { RaftDriver } from './driver.ts'
import { failure, type Reply, tooLongText } from './responses.ts'

interface Watcher {
  readonly request: RequestOf<'watch'>
  readonly reply: Reply
  /** The open watch; null if the state machine supports no watches. */
  readonly query: WaitingQuery | null
  isReady: boolean
}

interface WatchServiceParts {
  readonly server: Pick<RaftDriver, 'soon'>
  readonly machine: Pick<SessionMachine, 'openWatch'>
  readonly clock: Pick<Clock, 'now'>
  readonly options: ServiceOptions
}

/** Time for answering watches in one turn of the event loop, well below a heartbeat interval. */
const turnBudgetMs: Milliseconds = 10

/** Watches fail after this many role changes without a leader. A normal election needs fewer. */
const leaderlessRoleChangesMax = 4

const noLeader: Failure = failure('unavailable', 'this server finds no leader')

export class WatchService {
  readonly #parts: WatchServiceParts
  /** The waiting requests of each connection. */
  readonly #watchers = new Map<Reply, Set<Watcher>>()
  readonly #readyWatchers = new Fifo<Watcher>()
  #count = 0
  /** Total bytes of the waiting queries. */
  #queryBytes = 0
  /** Changes of this server's role since it last had a leader. */
  #leaderlessRoleChanges = 0

  constructor(parts: WatchServiceParts) {
    this.#parts = parts
  }

  ask(request: RequestOf<'watch'>, reply: Reply): void {
    const { machine, options } = this.#parts
    const { length } = request.query
    if (this.#leaderlessRoleChanges > leaderlessRoleChangesMax) {
      reply(responseTo(request, noLeader))
    } else if (
      this.#count >= options.watchesMax ||
      this.#queryBytes + length > options.queriesBytesMax
    ) {
      reply(responseTo(request, failure('overloaded', 'too many watches wait')))
    } else {
      const query = machine.openWatch(request.query, () => this.#queueAnswer(watcher))
      const watcher: Watcher = { request, reply, query, isReady: false }
      this.#add(watcher)
      this.#answer(watcher)
    }
  }

  /** Forgets the requests of a connection that has ended. */
  forget(reply: Reply): void {
    for (const watcher of this.#watchers.get(reply) ?? []) this.#remove(watcher)
  }

  notice(notice: Notice): void {
    if (notice.kind === 'removed') this.#leaderlessRoleChanges = leaderlessRoleChangesMax
    else if (notice.kind !== 'roleChanged') return
    else if (notice.leaderId !== null) {
      this.#leaderlessRoleChanges = 0
      return
    }
    this.#leaderlessRoleChanges += 1
    if (this.#leaderlessRoleChanges > leaderlessRoleChangesMax) this.end(noLeader)
  }

  /** Removes all waiting requests. They fail with `why`, or get no reply if it is null. */
  end(why: Failure | null): void {
    for (const watcher of [...this.#watchers.values()].flatMap((watchers) => [...watchers])) {
      this.#remove(watcher)
      if (why !== null) watcher.reply(responseTo(watcher.request, why))
    }
  }

  #add(watcher: Watcher): void {
    const { reply, request } = watcher
    const watchers = this.#watchers.get(reply)
    if (watchers === undefined) this.#watchers.set(reply, new Set([watcher]))
    else watchers.add(watcher)
    this.#count += 1
    this.#queryBytes += request.query.length
  }

  #remove(watcher: Watcher): void {
    const { reply, request, query } = watcher
    const watchers = this.#watchers.get(reply)
    if (watchers?.delete(watcher) !== true) return
    if (watchers.size === 0) this.#watchers.delete(reply)
    this.#count -= 1
    this.#queryBytes -= request.query.length
    query?.close()
  }

  /** Queues the answer of a watch for a later turn, because an entry is being applied now. */
  #queueAnswer(watcher: Watcher): void {
    if (watcher.isReady) return
    watcher.isReady = true
    this.#readyWatchers.push(watcher)
    if (this.#readyWatchers.length === 1) this.#parts.server.soon(() => this.#answerReady())
  }

  #answerReady(): void {
    const { clock, server } = this.#parts
    const end = clock.now() + turnBudgetMs
    while (this.#readyWatchers.first !== undefined) {
      if (clock.now() >= end) {
        server.soon(() => this.#answerReady())
        return
      }
      const watcher = this.#readyWatchers.shift() as Watcher
      watcher.isReady = false
      this.#answer(watcher)
    }
  }

  /** Answers the request, if it still waits and there is an answer. */
  #answer(watcher: Watcher): void {
    const { request, reply, query } = watcher
    if (this.#watchers.get(reply)?.has(watcher) !== true) return
    const result = this.#resultOf(query)
    if (result === null) return
    this.#remove(watcher)
    reply(responseTo(request, result))
  }

  #resultOf(query: WaitingQuery | null): { readonly changes: Uint8Array } | Failure | null {
    const { responseBytesMax } = this.#parts.options
    if (query === null) return failure('badRequest', 'this state machine has no watches')
    try {
      const changes = query.take()
      if (changes === null) return null
      return changes.length <= responseBytesMax
        ? { changes }
        : failure('tooLarge', tooLongText(changes, responseBytesMax))
    } catch (error) {
      return failure('badRequest', textOf(error))
    }
  }
}
