/**
 * A libSQL stream has its own `PRAGMA foreign_keys`, as on libSQL's server. But many clients open a
 * stream for each call, so an OFF that ends a request may be meant for other streams.
 */
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import { droppedTable } from '../sql/dropped-table.ts'
import type { KeySetting } from '../sql/pragma.ts'
import { firstWordOf, isRead } from '../sql/sql-text.ts'
import type { Expectation } from './transaction-keys.ts'

type State =
  | 'unset'
  | 'on'
  /** Only queries and pragmas have followed the OFF in the running request. */
  | 'endsWithOff'
  /** The request with the OFF has used it, as a script does. */
  | 'off'
  /** A request has ended with OFF. Only in this state are other streams in doubt. */
  | 'doubtful'
  /** A cursor has ended with OFF. Its client keeps the stream, or else must close it. */
  | 'kept'
  /** A later request has used the OFF. */
  | 'continued'

/** `close` ends a request that runs statements and closes its stream. `leave` runs none. */
export type RequestEnd = 'pipeline' | 'cursor' | 'close' | 'leave'

/** Other events keep the state. ON leads from each state to `on`, and OFF to `endsWithOff`. */
const transitions: Readonly<Record<State, Partial<Record<'use' | RequestEnd, State>>>> = {
  unset: {},
  on: {},
  endsWithOff: { use: 'off', pipeline: 'doubtful', cursor: 'kept', close: 'doubtful' },
  off: {},
  doubtful: { use: 'continued', close: 'doubtful', leave: 'doubtful' },
  kept: { use: 'continued', close: 'doubtful', leave: 'doubtful' },
  // The client for Rust closes its stream with a write, unnoticed by its program.
  continued: { close: 'doubtful' },
}

/** As long as a migration may pause. After that, the sender of an OFF counts as gone. */
const doubtMs = 600_000
/** A client that leaves its stream open will continue it, unless it has crashed. */
const openStreamDoubtMs = 60_000
/** The oldest doubt beyond this number is dropped. */
const doubtsMax = 1000

/** The doubtful streams of one handler, oldest first, with the time at which each doubt ends. */
export type Doubts = Map<StreamKeys, number>

export class StreamKeys {
  readonly #doubts: Doubts
  readonly #clock: CallClock
  #state: State = 'unset'

  constructor(doubts: Doubts, clock: CallClock) {
    this.#doubts = doubts
    this.#clock = clock
  }

  get setting(): KeySetting {
    this.#dropOldDoubts()
    const isInDoubt = this.#state === 'unset' && this.#doubts.size > 0
    return this.hasOwnOff || isInDoubt ? 'off' : 'on'
  }

  get hasOwnOff(): boolean {
    return this.#state !== 'unset' && this.#state !== 'on'
  }

  expectations(): (sql: string) => Expectation {
    const { setting } = this
    if (this.#state !== 'unset') return () => setting
    // The OFF of a rebuild may also have reached another server.
    return (sql) => (setting === 'on' && droppedTable(sql) === null ? 'on' : 'unknown')
  }

  set(setting: KeySetting): void {
    // A stream that ends its own OFF says nothing about the pragma of another client.
    if (setting === 'on' && !this.hasOwnOff) this.#doubts.clear()
    this.#enter(setting === 'on' ? 'on' : 'endsWithOff')
  }

  /** Without `sql`, the call is a batch or a transaction. */
  noteUse(sql?: string): void {
    const mayIgnore = this.#state === 'endsWithOff' && sql !== undefined
    if (mayIgnore && (firstWordOf(sql) === 'pragma' || isRead(sql))) return
    this.#enter(transitions[this.#state].use)
  }

  endRequest(end: RequestEnd): void {
    this.#enter(transitions[this.#state][end], end === 'pipeline' ? openStreamDoubtMs : doubtMs)
  }

  #enter(next: State | undefined, lastsMs = doubtMs): void {
    if (next === undefined) return
    this.#dropOldDoubts()
    const hasExpired = !this.#doubts.delete(this) && this.#state === 'doubtful'
    this.#state = next
    if (next !== 'doubtful' || hasExpired) return
    this.#doubts.set(this, this.#clock.now() + lastsMs)
    const [oldest = this] = this.#doubts.keys()
    if (this.#doubts.size > doubtsMax) this.#doubts.delete(oldest)
  }

  #dropOldDoubts(): void {
    if (this.#doubts.size === 0) return
    const now = this.#clock.now()
    for (const [stream, endsAt] of this.#doubts) if (now >= endsAt) this.#doubts.delete(stream)
  }
}
