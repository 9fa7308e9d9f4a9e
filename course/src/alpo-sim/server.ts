/**
 * An ALPO server with its driver and its disk. The driver passes inputs to the core and carries out
 * the effects in the order that `Effects` requires: the messages, applied entries and answers of a
 * batch leave only after its save is durable and all earlier batches have left. The disk holds only
 * a log. Time, network and the duration of a save are up to the subclass.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Clock } from 'kontiki/internal/consensus/ports/index.js'
import type { Entry, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import {
  Alpo,
  type AlpoOptions,
  type AlpoState,
  type Effects,
  type Input,
  type Message,
  type Notice,
  type ProposalAnswer,
  type Save,
} from '../alpo/index.ts'
import type { AlpoView } from './checkers.ts'

/** What a server starts with, besides the log on its disk. */
interface AlpoStart {
  readonly clusterMap: readonly ServerId[]
  readonly options: Partial<AlpoOptions>
  readonly random: Random
}

export abstract class AlpoServer implements AlpoView {
  readonly id: ServerId
  abstract readonly clock: Pick<Clock, 'now' | 'wakeAt'>
  #alpo: Alpo | null = null
  #durable: Entry[]
  /** Saves that are not durable yet. */
  #pending: Save[] = []
  /** Batches that wait for their own save, or for the batches before them. */
  #waiting: Effects[] = []

  constructor(id: ServerId, entries: readonly Entry[] = []) {
    this.id = id
    this.#durable = [...entries]
  }

  /** Calls `done` when a save is durable. Saves become durable in their order. */
  protected abstract save(done: () => void): void
  protected abstract send(message: Message): void
  protected abstract applied(entry: Entry): void
  protected abstract answered(answer: ProposalAnswer): void
  protected abstract noticed(notice: Notice): void

  get state(): AlpoState | null {
    return this.#alpo?.state ?? null
  }

  get isUp(): boolean {
    return this.#alpo !== null
  }

  /** The entries on the disk. */
  get saved(): readonly Entry[] {
    return this.#durable
  }

  /** Starts the server with the log on its disk. Its term is that of the last entry (A2). */
  protected boot(start: AlpoStart): AlpoState {
    const { id: serverId, saved: accepted } = this
    const alpo = new Alpo({ ...start, serverId, now: this.clock.now(), accepted })
    this.#alpo = alpo
    this.#wakeFor(alpo)
    return alpo.state
  }

  /** Passes an input to the running server. If it is down, nothing happens. */
  step(input: Input): void {
    const alpo = this.#alpo
    if (alpo === null) return
    alpo.step(input, this.clock.now())
    const effects = alpo.takeEffects()
    // Role changes are reported at once. Only messages, applied entries and answers wait.
    for (const notice of effects.notices) this.noticed(notice)
    this.#waiting.push(effects)
    if (effects.save !== null) {
      this.#pending.push(effects.save)
      this.save(() => {
        if (this.#alpo === alpo) this.#saved()
      })
    }
    this.#release()
    this.#wakeFor(alpo)
  }

  /**
   * Ends the process, which loses its term and its vote. `keep` returns how many of the pending
   * saves become durable. Returns the number of the others.
   */
  protected end(keep: (pending: number) => number): number {
    const kept = keep(this.#pending.length)
    const lost = this.#pending.length - kept
    for (let i = 0; i < kept; i++) this.#sync()
    this.#alpo = null
    this.#pending = []
    this.#waiting = []
    return lost
  }

  #wakeFor(alpo: Alpo): void {
    this.clock.wakeAt(alpo.nextDeadline, () => this.step({ kind: 'tick' }))
  }

  #saved(): void {
    this.#sync()
    const first = this.#waiting.shift()
    if (first !== undefined) this.#leave(first)
    this.#release()
  }

  /** Makes the oldest pending save durable. */
  #sync(): void {
    const save = this.#pending.shift()
    if (save === undefined) return
    if (save.truncateFrom !== null) this.#durable.length = save.truncateFrom - 1
    this.#durable.push(...save.entries)
  }

  /** Releases the batches that no longer wait for a save. */
  #release(): void {
    while (this.#waiting[0]?.save === null) this.#leave(this.#waiting.shift() as Effects)
  }

  #leave({ send, apply, answers }: Effects): void {
    for (const message of send) this.send(message)
    for (const entry of apply) this.applied(entry)
    for (const answer of answers) this.answered(answer)
  }
}
