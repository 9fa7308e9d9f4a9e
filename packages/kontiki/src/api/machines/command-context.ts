/** The arguments of one run of a command. Each run gets its own, because a run may change them. */
import type { EntryValues } from '../../base/entry-time.ts'
import { Random } from '../../base/random.ts'
import type { ApplyContext } from '../../consensus/state-machine/index.ts'

/** A command or query, without its specific types. */
export type AnyFunction = (state: unknown, input: unknown, context: unknown) => unknown

/** A command with the values of its log entry. */
export interface LoggedCommand extends EntryValues, ApplyContext {
  readonly execute: AnyFunction
  readonly input: unknown
  readonly version: number
  /** The seed in base64, as the log has it. */
  readonly seedText: string
}

/**
 * `dateMs`, `seed` and `random` are inherited, and only while the command runs. Afterwards the
 * context is a plain object, because a command may store it in the state.
 */
class RunContext {
  readonly index: number
  readonly term: number
  readonly timeMs: number
  readonly version: number
  #command: LoggedCommand | null
  #seed: Uint8Array | undefined
  #random: (() => number) | undefined

  constructor(command: LoggedCommand) {
    this.index = command.index
    this.term = command.term
    this.timeMs = command.timeMs
    this.version = command.version
    this.#command = command
  }

  get dateMs(): number | undefined {
    return this.#command?.dateMs
  }

  get seed(): Uint8Array {
    this.#seed ??= Buffer.from(this.#command?.seed ?? [])
    return this.#seed
  }

  get random(): () => number {
    const seedText = this.#command?.seedText ?? ''
    let numbers: Random | undefined
    this.#random ??= () => {
      numbers ??= new Random(seedText)
      return numbers.float()
    }
    return this.#random
  }

  static end(context: RunContext): void {
    context.#command = null
    Object.setPrototypeOf(context, Object.prototype)
  }
}

export function callCommand(command: LoggedCommand, state: unknown): unknown {
  const context = new RunContext(command)
  try {
    return command.execute.call(undefined, state, copyJson(command.input), context)
  } finally {
    RunContext.end(context)
  }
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
