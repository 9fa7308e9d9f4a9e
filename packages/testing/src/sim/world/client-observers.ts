/**
 * Checks the servers' responses to clients and the outcomes of entries, and sets coverage marks.
 * Lease reads must be up to date too, because their runs keep the clocks within the bound.
 */

import { bytesEqual } from 'kontiki/internal/base/bytes.js'
import type { ClientEvent, RequestResult } from 'kontiki/internal/consensus/client/index.js'
import type { Entry, LogIndex, RaftState } from 'kontiki/internal/consensus/raft/index.js'
import { type Reply, readBarrier } from 'kontiki/internal/consensus/replica/index.js'
import {
  decodeSessionCommand,
  type Outcome,
} from 'kontiki/internal/consensus/state-machine/index.js'
import type { ClientRequestMessage, RequestOf } from 'kontiki/internal/consensus/wire/index.js'
import {
  check,
  diagnose,
  explain,
  HistoryBuilder,
  type StoreHistory,
  type StoreInput,
  type StoreOutput,
  storeModel,
} from '../../linearizability/index.ts'
import { defineChecks } from '../checkers/index.ts'
import type { Mark, Marks } from '../trace/coverage.ts'
import { SessionModel } from './client-checks.ts'
import type { SimServer } from './machine.ts'
import { verify } from './rules.ts'
import type { World } from './world.ts'

/** The part of a running server that `ServiceObserver` uses. */
export interface ObservedServer {
  readonly state: RaftState
  readonly owner: SimServer
  /** The highest log index at which this server has answered a query. */
  answeredTo: LogIndex
}

const outcomeMarks: Readonly<Partial<Record<Outcome['kind'], Mark>>> = {
  registered: 'session opened',
  keptAlive: 'session kept alive',
  closed: 'session closed',
  overloaded: 'session had too much unanswered',
}

export class ServiceObserver {
  readonly #marks: Marks
  readonly #world: World
  readonly #sessions = new SessionModel()
  /** The highest index that any server has applied. */
  #highestAppliedIndex: LogIndex = 0

  constructor(world: World) {
    this.#marks = world.marks
    this.#world = world
  }

  /** Observes a client's request. Returns a wrapper of `reply` that observes the response. */
  asked(serving: ObservedServer, request: ClientRequestMessage, reply: Reply): Reply {
    if (request.kind === 'clientQueryRequest') return this.#observeQuery(serving, request, reply)
    const askedAt = this.#world.now
    const { log, currentTerm } = serving.state
    const { lastIndex } = log
    return (response) => {
      const { status } = response
      // The client takes such a refusal as proof that the attempt has no effect.
      const isRefused = status !== 'unknown' && 'index' in response && response.index === 0
      if (isRefused && request.kind === 'clientRequest') {
        let at = Math.max(lastIndex + 1, log.tailIndex)
        while (log.matches(at, currentTerm) && !isEntryOf(request, log.entryAt(at))) at += 1
        const isLogged = log.matches(at, currentTerm)
        const what = `${serving.owner.id} answers ${status} to the request in its entry ${at}`
        verify(this.#world, 'a refused request is not in the log', isLogged && what)
      }
      if (status === 'unknown') this.#marks.hit('request lost with its leader')
      else if (status === 'overloaded') this.#marks.hit('request refused by a busy service')
      else if (status === 'diskFull') this.#marks.hit('proposal refused because a disk is full')
      else if (status === 'notLeader' && this.#world.now > askedAt) {
        this.#marks.hit('another entry took the place of a request')
      }
      reply(response)
    }
  }

  /** Records the outcome of an entry that is applied for the first time. */
  applied(entry: Entry, outcome: Outcome): void {
    const { index } = entry
    const expected = entry.kind === 'session' ? this.#sessions.apply(entry) : null
    const why = outcome.kind === 'sessionExpired' ? outcome.why : null
    const wrong = why !== expected && `the expiry at entry ${index} is ${why}, not ${expected}`
    if (entry.kind === 'session') verify(this.#world, 'sessions expire by their rules', wrong)
    this.#highestAppliedIndex = index
    const mark = outcomeMarks[outcome.kind]
    if (mark !== undefined) this.#marks.hit(mark)
    else if (outcome.kind === 'sessionExpired') {
      if (outcome.why === 'unknown') this.#marks.hit('session had expired')
      else this.#marks.hit('retry after its response was discarded')
    } else if ('index' in outcome && outcome.index < index) {
      this.#marks.hit('retry answered from the stored response')
    }
  }

  /** Handles an event that a client reports. */
  told(event: ClientEvent): void {
    if (event.kind === 'settled' && event.what === 'command') {
      if (event.error === null && event.attempts > 1) {
        this.#marks.hit('command sent several times and carried out once')
      }
      if (event.error === 'SESSION_EXPIRED') this.#marks.hit('session lost with a command in it')
    } else if (event.kind === 'late') {
      this.#marks.hit('answer came too late')
    }
  }

  settled({ error }: RequestResult): void {
    if (error === null) return
    if (error.outcome === 'applied') this.#marks.hit('state machine threw at a command')
    else if (error.outcome === 'unknown') this.#marks.hit('outcome stayed unknown')
    else this.#marks.hit('command without effect')
  }

  #observeQuery(serving: ObservedServer, request: RequestOf<'query'>, reply: Reply): Reply {
    const { role, commitIndex, currentTerm } = serving.state
    const { id, readChecks } = serving.owner
    const askedAt = this.#world.now
    const isStale = request.consistency === 'stale'
    const leastIndex = isStale ? serving.answeredTo : this.#highestAppliedIndex
    const origin = request.originTerm === currentTerm ? request.origin : ''
    const checkRead = isStale ? null : readChecks.beginRead(origin, request.consistency === 'lease')
    const isEarly = role.kind === 'leader' && commitIndex < role.firstIndexOfTerm
    return (response) => {
      if (response.kind === 'clientQueryResponse') {
        const { status, index } = response
        if (status === 'ok') {
          const old = index < leastIndex && `${id} reads at ${index}, after entry ${leastIndex}`
          verify(this.#world, 'a read sees all earlier entries', old)
          checkRead?.(index)
          if (request.query === readBarrier) readChecks.answeredBarrier()
          serving.answeredTo = Math.max(serving.answeredTo, index)
          if (!isStale) this.#markAnswer(serving.state, request.consistency === 'lease', askedAt)
          else if (index < this.#highestAppliedIndex) this.#marks.hit('stale read was stale')
          else this.#marks.hit('stale read was fresh')
          if (isEarly && !isStale) this.#marks.hit('read waited for the no-op')
        } else if (this.#world.now > askedAt + this.#world.options.turnMs) {
          this.#marks.hit('waiting read cancelled')
        }
      }
      reply(response)
    }
  }

  #markAnswer({ role, options, configuration }: RaftState, wantsLease: boolean, at: number): void {
    if (role.kind !== 'leader') this.#marks.hit('read answered by a follower')
    else if (wantsLease && options.leaseClockDriftMax !== null) {
      const isAtOnce = this.#world.now <= at + 2 * this.#world.options.turnMs
      if (isAtOnce && configuration.voters.length > 1) this.#marks.hit('read answered by a lease')
    } else this.#marks.hit('read answered by the leader')
  }
}

function isEntryOf(request: RequestOf<'command'>, { kind, command }: Entry): boolean {
  const logged = kind === 'session' ? decodeSessionCommand(command) : null
  if (logged?.kind !== 'request') return kind === 'command' && bytesEqual(command, request.command)
  return logged.clientId === request.clientId && logged.sequenceNum === request.sequenceNum
}

// The history as clients see it, for the linearizability checker. It has every write, and every
// read except the stale ones.

/** The step limit of the linearizability check, about 0.1 s. Beyond it there is no verdict. */
const stepsMax = 300_000

const checking = defineChecks('store', ['the history is linearizable'])

export class HistoryRecorder {
  readonly #builder = new HistoryBuilder<StoreInput, StoreOutput>()
  calls = 0

  /** Records a client's call. The returned function records its result. */
  call(
    process: string,
    input: StoreInput,
    where: string,
  ): (result: RequestResult, output: StoreOutput | null, where: string) => void {
    this.calls += 1
    const id = this.#builder.call(process, input, where)
    return (result, output, returnWhere) => {
      if (output !== null) this.#builder.return(id, output, returnWhere)
      else if (result.error?.outcome === 'unknown') this.#builder.lose(id)
      // A failed read, or a write that certainly had no effect.
      else this.#builder.fail(id)
    }
  }

  /** Checks linearizability. The store's `changes` show which unanswered writes took effect. */
  check(world: Pick<World, 'marks' | 'fail'>, changes: StoreHistory | null): void {
    if (changes !== null) {
      const id = this.#builder.call('history', { kind: 'history' })
      this.#builder.return(id, { kind: 'history', revisions: changes.revisions })
    }
    const history = this.#builder.build()
    const result = check(storeModel, history, { stepsMax })
    if (result.verdict === 'unknown') world.marks.hit('history too hard to check')
    else checking('the history is linearizable')
    if (result.verdict !== 'illegal') return
    const diagnosis = diagnose(storeModel, result, { stepsMax })
    const words = explain(storeModel, history, result, diagnosis).join('\n           ')
    world.fail('linearizability', words)
  }
}
