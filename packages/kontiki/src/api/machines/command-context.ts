/** The arguments of one run of a command. Each run gets its own, because a run may change them. */
import type { EntryValues } from '../../base/entry-time.ts'
import { Random } from '../../base/random.ts'
import type { ApplyContext } from '../../consensus/state-machine/index.ts'
import type { StampedCall } from './replies.ts'

/** A command or query, without its specific types. */
export type AnyFunction = (state: unknown, input: unknown, context: unknown) => unknown

/** A command with the values of its log entry. */
export class LoggedCommand implements EntryValues {
  readonly execute: AnyFunction
  readonly input: unknown
  readonly entry: ApplyContext
  readonly version: number
  readonly dateMs: number
  /** The seed in base64, as the log has it. */
  readonly seedText: string

  constructor(execute: AnyFunction, call: StampedCall, entry: ApplyContext, version: number) {
    this.execute = execute
    this.dateMs = call[0]
    this.seedText = call[1]
    this.input = call[3]
    this.entry = entry
    this.version = version
  }

  get index(): number {
    return this.entry.index
  }

  /** Returns a new copy each time. Most commands never need it. */
  get seed(): Uint8Array {
    return Buffer.from(this.seedText, 'base64')
  }

  /** Calls the command on the view of a draft. */
  callOnView(view: unknown): unknown {
    return this.execute.call(undefined, view, copyJson(this.input), new RunContext(this))
  }

  /** Calls the command on the state itself, in which it may store its context. */
  callOnState(state: unknown): unknown {
    const context = new RunContext(this)
    try {
      return this.execute.call(undefined, state, this.input, context)
    } finally {
      Object.setPrototypeOf(context, Object.prototype)
    }
  }
}

/** `dateMs`, `seed` and `random` are inherited, so that a stored context does not have them. */
class RunContext {
  readonly index: number
  readonly term: number
  readonly timeMs: number
  readonly version: number
  readonly #command: LoggedCommand
  #seed: Uint8Array | undefined
  #random: (() => number) | undefined

  constructor(command: LoggedCommand) {
    this.index = command.entry.index
    this.term = command.entry.term
    this.timeMs = command.entry.timeMs
    this.version = command.version
    this.#command = command
  }

  get dateMs(): number {
    return this.#command.dateMs
  }

  get seed(): Uint8Array {
    this.#seed ??= this.#command.seed
    return this.#seed
  }

  get random(): () => number {
    let numbers: Random | undefined
    this.#random ??= () => {
      numbers ??= new Random(this.#command.seedText)
      return numbers.float()
    }
    return this.#random
  }
}

/** A context that a command stores or returns counts as a plain object. */
export function isContext(value: unknown): value is object {
  return value instanceof RunContext
}

export function copyJson(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copyJson)
  const copy: Record<string, unknown> = { ...value }
  for (const key of Object.keys(copy)) {
    if (typeof copy[key] === 'object') copy[key] = copyJson(copy[key])
  }
  return copy
}
