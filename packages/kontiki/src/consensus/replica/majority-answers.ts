/**
 * Makes each answer of a `defineMachine` that of the majority. The response to a command or to a
 * linearizable query waits until the members have agreed on the state machine's running digest, and
 * so does a backup. While its state is disputed, a state machine refuses all calls, and the rest of
 * the server goes on.
 */
import { divergedMark } from '../../base/failure-marks.ts'
import { Fifo } from '../../base/fifo.ts'
import type { LogIndex, Milliseconds, RaftState } from '../raft/index.ts'
import type { Runner } from '../state-machine/index.ts'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  type Failure,
  responseTo,
} from '../wire/index.ts'
import type { Agreement } from './agreement.ts'
import type { ComparedMachine } from './compared-machine.ts'
import { readBarrier } from './queries.ts'
import { type Caller, callerOf, failure, type Reply } from './responses.ts'

interface AnswerParts {
  readonly state: RaftState
  readonly runner: Runner
  readonly machines: readonly ComparedMachine[]
  readonly agreement: Agreement
  readonly now: () => Milliseconds
}

interface HeldAnswer {
  readonly index: LogIndex
  readonly heldAt: Milliseconds
  readonly caller: Caller
  readonly response: ClientResponseMessage
}

/** The limits for held answers. Further calls are refused as overloaded. */
const [heldMax, heldBytesMax] = [16 * 1024, 64 * 1024 * 1024]

export class MajorityAnswers {
  readonly #parts: AnswerParts
  readonly #held = new Map<string, { machine: ComparedMachine; answers: Fifo<HeldAnswer> }>()
  #count = 0
  #bytes = 0
  #askedAt: Milliseconds = 0

  constructor(parts: AnswerParts) {
    this.#parts = parts
    for (const machine of parts.machines) {
      this.#held.set(machine.name, { machine, answers: new Fifo() })
    }
  }

  /** Returns the function that must get the response to a request; null if it is refused here. */
  guard(request: ClientRequestMessage, reply: Reply): Reply | null {
    if (request.kind === 'readSnapshotRequest' && request.offset === 0) {
      return this.#guardBackup(request, reply)
    }
    const isQuery = request.kind === 'clientQueryRequest'
    if (!isQuery && request.kind !== 'clientRequest') return reply
    const bytes = isQuery ? request.query : request.command
    const held =
      bytes === readBarrier ? undefined : this.#held.get(this.#parts.runner.machineNameOf(bytes))
    if (held === undefined) return reply
    const refusal = this.#refusalOf(held.machine, isQuery)
    if (refusal !== null) {
      reply(responseTo(request, refusal))
      return null
    }
    if (held.machine.machine.runningDigest === undefined) return reply
    if (isQuery && request.consistency === 'stale') return reply
    const caller = callerOf(request, reply)
    return (response) => this.#hold(held.machine, held.answers, caller, response)
  }

  /** Must be called when an agreement has advanced, or a dispute has begun. */
  update(): void {
    if (this.#count === 0) return
    const { agreement } = this.#parts
    for (const { machine, answers } of this.#held.values()) {
      const { agreedIndex } = agreement.track(machine.answers.key)
      while ((answers.first?.index ?? Infinity) <= agreedIndex) {
        const { caller, response } = this.#take(answers)
        caller.reply(response)
      }
      if (agreement.disputes.has(machine.name)) this.#fail(answers, divergedMark)
    }
  }

  /** Must be called often. Asks for digests again, because a message may have been lost. */
  tick(): void {
    if (this.#count === 0) return
    const { state, agreement, now } = this.#parts
    const lateAt = now() - state.options.heartbeatIntervalMs
    if (this.#askedAt > lateAt) return
    for (const { answers } of this.#held.values()) {
      if ((answers.first?.heldAt ?? Infinity) > lateAt) continue
      this.#askedAt = now()
      agreement.ask()
    }
  }

  /** Ends all held answers. Their callers try again, or get no reply if `why` is null. */
  end(why: string | null): void {
    for (const { answers } of this.#held.values()) this.#fail(answers, why)
  }

  /** A backup contains every state machine, so its first part waits for each in turn. */
  #guardBackup(request: ClientRequestMessage, reply: Reply): Reply | null {
    let guarded = reply
    for (const { machine, answers } of this.#held.values()) {
      const refusal = this.#refusalOf(machine, true)
      if (refusal !== null) {
        reply(responseTo(request, refusal))
        return null
      }
      const caller = callerOf(request, guarded)
      guarded = (response) => this.#hold(machine, answers, caller, response)
    }
    return guarded
  }

  #refusalOf({ name }: ComparedMachine, isRead: boolean): Failure | null {
    const { state, agreement } = this.#parts
    if (this.#count >= heldMax || this.#bytes >= heldBytesMax) {
      return failure('overloaded', 'too many answers wait until the members agree on them')
    }
    // A follower sends a command on to the leader, whose state may be that of the majority.
    if (!agreement.disputes.has(name) || !(isRead || state.role.kind === 'leader')) return null
    return failure('badRequest', disputeText(state.id, name, agreement.disputes.get(name) ?? []))
  }

  #hold(
    machine: ComparedMachine,
    answers: Fifo<HeldAnswer>,
    caller: Caller,
    response: ClientResponseMessage,
  ): void {
    const { state, agreement, now } = this.#parts
    const index = machine.running?.index ?? 0
    const { status } = response
    const isOfMachine = status === 'ok' || status === 'commandFailed' || status === 'badRequest'
    const isExecuted = isOfMachine || (response.kind === 'clientResponse' && response.index > 0)
    if (!isExecuted || index <= agreement.track(machine.answers.key).agreedIndex) {
      caller.reply(response)
      return
    }
    answers.push({ index, heldAt: state.now, caller, response })
    this.#count += 1
    this.#bytes += bytesOf(response)
    // The followers send their digests to the leader by themselves.
    if (state.role.kind === 'leader') return
    this.#askedAt = now()
    agreement.ask()
  }

  #take(answers: Fifo<HeldAnswer>): HeldAnswer {
    const answer = answers.shift() as HeldAnswer
    this.#count -= 1
    this.#bytes -= bytesOf(answer.response)
    return answer
  }

  #fail(answers: Fifo<HeldAnswer>, why: string | null): void {
    while (answers.length > 0) {
      const { caller } = this.#take(answers)
      const status = caller.kind === 'clientRequest' ? 'unknown' : 'unavailable'
      if (why !== null) caller.reply(responseTo(caller, failure(status, why)))
    }
  }
}

function bytesOf(response: ClientResponseMessage): number {
  return 'response' in response ? response.response.length : 0
}

/** Describes a dispute. Probes show this text to any caller, so it has no data. */
export function disputeText(id: string, machine: string, others: readonly string[]): string {
  return (
    `${divergedMark}${machine && ` of ${machine}`} as ${id}, which differs from ` +
    `${others.join(', ')}; see docs/operations/troubleshooting.md#members-have-different-data`
  )
}
