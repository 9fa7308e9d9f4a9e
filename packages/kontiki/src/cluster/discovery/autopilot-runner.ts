/**
 * Carries out the decisions of autopilot.ts on a leader, with the requests that an operator would
 * send to it.
 */
import { incarnationOf, type Milliseconds, type ServerId } from '../../consensus/raft/index.ts'
import type { Replica } from '../../consensus/replica/index.ts'
import { type AdminAnswer, type AdminQuestion, requestOf } from '../../consensus/wire/index.ts'
import { blockedSteps, nextDecision, readinessFor } from './autopilot.ts'
import type { AutopilotInput, MemberHealth } from './member-health.ts'
import type { InstanceInfo, Readiness } from './messages.ts'

interface AutopilotRunnerParts {
  readonly now: () => Milliseconds
  readonly instances: () => Pick<AutopilotInput, 'size' | 'replaceAfterMs' | 'running' | 'closed'>
  /** Probes an instance. Returns true once a probe that was sent after `since` has ended. */
  readonly hasProbedSince: (address: string, since: Milliseconds) => boolean
  readonly decided: (text: string) => void
  /** Reports that a membership change remains blocked, with the reason. */
  readonly blocked: (text: string) => void
}

/** A membership change is reported as blocked after this time. */
const reportBlockedAfterMs: Milliseconds = 10_000

/** A longer `reportBlockedAfterMs`, for a voter that has shut down cleanly and may restart. */
const restartGraceMs: Milliseconds = 60_000

export class AutopilotRunner {
  readonly #parts: AutopilotRunnerParts
  /** For each member without an answer in this term: when its silence was first noticed. */
  #silentSince = new Map<ServerId, Milliseconds>()
  #term = 0
  /** The next membership change, and the time at which it was first chosen. */
  #nextChange: { readonly text: string | undefined; readonly since: Milliseconds } | null = null
  #isRequestPending = false
  /** Why the last attempt at the next membership change failed; null if none has failed. */
  #refusal: string | null = null
  /** The blocked changes, each with the time at which to report it; Infinity once reported. */
  #blockedChanges = new Map<string, Milliseconds>()

  constructor(parts: AutopilotRunnerParts) {
    this.#parts = parts
  }

  /** Starts the next membership change, if there is one. Returns whether another is likely soon. */
  runStep(leader: Replica): boolean {
    const input = this.#isRequestPending ? null : this.#inputFor(leader)
    if (input === null) return true
    const decision = nextDecision(input)
    const { text, successor } = decision ?? {}
    if (this.#nextChange === null || text !== this.#nextChange.text) {
      this.#nextChange = { text, since: this.#parts.now() }
      this.#refusal = null
    }
    this.#reportBlocked(input)
    if (decision === null) return !input.view.isSettled
    if (successor !== undefined && !this.#hasAnsweredSince(successor, this.#nextChange.since))
      return true
    this.#isRequestPending = true
    askAdmin(leader, decision.question, (answer, problem) => {
      this.#isRequestPending = false
      if (answer?.kind === 'changed' || answer?.kind === 'transferred') {
        this.#parts.decided(decision.text)
      } else {
        const why = answer?.kind === 'refused' ? answer.message : problem
        this.#refusal = `postpones a step (${decision.text}): ${why}`
      }
    })
    return true
  }

  readinessFor(info: InstanceInfo, leader: Replica): Readiness | null {
    const input = this.#inputFor(leader)
    return input && readinessFor(info, input)
  }

  /** Whether the learner has answered after `since`, which shows that it is still running. */
  #hasAnsweredSince({ currentAddress, silentMs }: MemberHealth, since: Milliseconds): boolean {
    const { hasProbedSince, now } = this.#parts
    return hasProbedSince(currentAddress, since) && now() - (silentMs ?? Infinity) >= since
  }

  #reportBlocked(input: AutopilotInput): void {
    const now = this.#parts.now()
    const texts = this.#refusal === null ? blockedSteps(input) : [this.#refusal]
    const delayOf = (text: string): Milliseconds => {
      return text === this.#refusal || blockedSteps(input, true).includes(text)
        ? reportBlockedAfterMs
        : restartGraceMs
    }
    const before = this.#blockedChanges
    this.#blockedChanges = new Map(
      texts.map((text) => [text, before.get(text) ?? now + delayOf(text)]),
    )
    for (const [text, dueAt] of this.#blockedChanges) {
      if (now < dueAt) continue
      this.#blockedChanges.set(text, Number.POSITIVE_INFINITY)
      this.#parts.blocked(text)
    }
  }

  #inputFor(leader: Replica): AutopilotInput | null {
    const answers: (AdminAnswer | null)[] = []
    // A replica answers `members` synchronously.
    askAdmin(leader, { kind: 'members' }, (answer) => answers.push(answer))
    const [view] = answers
    if (view?.kind !== 'members') return null
    const now = this.#parts.now()
    const before = view.term === this.#term ? this.#silentSince : null
    const unheard = view.members.filter(({ silentMs }) => silentMs === null)
    this.#silentSince = new Map(unheard.map(({ id }) => [id, before?.get(id) ?? now]))
    if (before === null) this.#blockedChanges.clear()
    this.#term = view.term
    const { role } = leader.state
    return {
      ...this.#parts.instances(),
      view,
      incarnationOf: (id) => incarnationOf(leader.state.configuration, id),
      awaitedMs: (id) => now - (this.#silentSince.get(id) ?? now),
      hasFullDisk: (id) => role.kind === 'leader' && role.peers.get(id)?.health.diskIsFull === true,
    }
  }
}

function askAdmin(
  replica: Replica,
  question: AdminQuestion,
  done: (answer: AdminAnswer | null, problem: string) => void,
): void {
  replica.handleClient(requestOf('admin', 1, { json: JSON.stringify(question) }), (response) => {
    const isOk = response.kind === 'adminResponse' && response.status === 'ok'
    done(isOk ? JSON.parse(response.json) : null, response.message)
  })
}
