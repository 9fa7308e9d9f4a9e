/**
 * Carries out the decisions of autopilot.ts on a leader, with the requests that an operator would
 * send to it.
 */
import { incarnationOf, type Milliseconds, type ServerId } from '../raft/index.ts'
import type { Replica } from '../replica/index.ts'
import { type AdminAnswer, type AdminQuestion, requestOf } from '../wire/index.ts'
import { type AutopilotInput, nextDecision, readinessFor } from './autopilot.ts'
import type { InstanceInfo, Readiness } from './messages.ts'

interface AutopilotRunnerParts {
  readonly now: () => Milliseconds
  readonly instances: () => Pick<AutopilotInput, 'size' | 'replaceAfterMs' | 'running' | 'closed'>
  /** Asks an instance for its info. Returns whether a question from that time on has ended. */
  readonly hasAsked: (address: string, since: Milliseconds) => boolean
  readonly decided: (text: string) => void
}

export class AutopilotRunner {
  readonly #parts: AutopilotRunnerParts
  /** For members without an answer in this term: when that was first noticed. */
  #awaited = new Map<ServerId, Milliseconds>()
  #term = 0
  /** The next step, and since when it is the next. */
  #next: { readonly text: string | undefined; readonly since: Milliseconds } | null = null
  #isAsking = false
  #lastRefusal = ''

  constructor(parts: AutopilotRunnerParts) {
    this.#parts = parts
  }

  /** Takes the next step, if there is one. Returns whether more is likely to follow soon. */
  runStep(leader: Replica): boolean {
    const input = this.#isAsking ? null : this.#inputFor(leader)
    if (input === null) return true
    const decision = nextDecision(input)
    const { text, successor } = decision ?? {}
    if (this.#next === null || text !== this.#next.text) {
      this.#next = { text, since: this.#parts.now() }
    }
    if (decision === null) return !input.view.isSettled
    if (successor !== undefined && !this.#parts.hasAsked(successor, this.#next.since)) return true
    this.#isAsking = true
    ask(leader, decision.question, (answer) => {
      this.#isAsking = false
      if (answer?.kind === 'changed' || answer?.kind === 'transferred') {
        this.#parts.decided(decision.text)
      } else if (answer?.kind === 'refused' && !answer.isTransient) {
        if (answer.message === this.#lastRefusal) return
        this.#lastRefusal = answer.message
        this.#parts.decided(`postpones a step (${decision.text}): ${answer.message}`)
      }
    })
    return true
  }

  readinessFor(info: InstanceInfo, leader: Replica): Readiness | null {
    const input = this.#inputFor(leader)
    return input && readinessFor(info, input)
  }

  #inputFor(leader: Replica): AutopilotInput | null {
    const answers: (AdminAnswer | null)[] = []
    // A replica answers this question at once.
    ask(leader, { kind: 'members' }, (answer) => answers.push(answer))
    const [view] = answers
    if (view?.kind !== 'members') return null
    const now = this.#parts.now()
    const before = view.term === this.#term ? this.#awaited : null
    const unheard = view.members.filter(({ silentMs }) => silentMs === null)
    this.#awaited = new Map(unheard.map(({ id }) => [id, before?.get(id) ?? now]))
    this.#term = view.term
    return {
      ...this.#parts.instances(),
      view,
      incarnationOf: (id) => incarnationOf(leader.state.configuration, id),
      awaitedMs: (id) => now - (this.#awaited.get(id) ?? now),
    }
  }
}

function ask(
  replica: Replica,
  question: AdminQuestion,
  done: (answer: AdminAnswer | null) => void,
): void {
  replica.handleClient(requestOf('admin', 1, { json: JSON.stringify(question) }), (response) => {
    const isOk = response.kind === 'adminResponse' && response.status === 'ok'
    done(isOk ? JSON.parse(response.json) : null)
  })
}
