/** The core of one server in an exploration, with the disk that performs its saves. */
import { type Input, type Message, type Raft, type Save, saved } from 'kontiki/internal/raft'

export class CoreWithDisk {
  readonly raft: Raft
  /** The saves since the server's start that are durable. */
  readonly durable: Save[] = []
  /** The saves that are not durable yet, oldest first. */
  readonly pending: Save[] = []
  readonly #delaysCommands: boolean

  constructor(raft: Raft, delaysCommands: boolean) {
    this.raft = raft
    this.#delaysCommands = delaysCommands
  }

  /** Advances the clock to at least `at`, and processes an input. Returns the sent messages. */
  step(input: Input, at = 0): Message[] {
    const { raft } = this
    raft.step(input, Math.max(at, raft.state.now))
    const { send, save } = raft.takeEffects()
    const sent = [...send]
    if (save === null) return sent
    this.pending.push(save)
    if (!this.#mayDelaySave(save)) while (this.pending.length > 0) sent.push(...this.save())
    return sent
  }

  /** Makes the oldest pending save durable. Returns the messages that are sent. */
  save(): Message[] {
    const save = this.pending.shift() as Save
    this.durable.push(save)
    return [...save.thenSend, ...this.step(saved(save))]
  }

  /** Whether a save may be delayed. A new term may not, as older terms' messages are dropped. */
  #mayDelaySave({ currentTerm, entries }: Save): boolean {
    if (!this.#delaysCommands || currentTerm > this.raft.state.durableTerm) return false
    return entries.some(({ kind }) => kind === 'command')
  }
}
