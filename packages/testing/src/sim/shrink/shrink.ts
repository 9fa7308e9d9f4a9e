/**
 * Shortens a scenario that violates a guarantee. It removes ranges of lines as long as the same
 * guarantee is still violated (Zeller's delta debugging), then single lines, then whole servers.
 */
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { type Breach, InvariantError } from '../checkers/index.ts'
import { parseCommand } from '../scenario/parse.ts'
import { CommandRunner } from '../scenario/run.ts'
import { Problem, type Protocol } from '../scenario/scenario.ts'
import { type Observe, underAllInvariants } from '../scenario/transcript.ts'

/** A scenario that ends in a violation. */
export interface BrokenScenario {
  readonly ids: readonly ServerId[]
  readonly performed: PerformedLines
}

/** Returns the shortest scenario found that violates the same guarantee. */
export function shrink(broken: BrokenScenario, observe?: Observe, sought?: Target): BrokenScenario {
  let best = broken
  /** The lines without the first, which names the servers. */
  const commands = (): readonly string[] => best.performed.lines.slice(1)
  /** Runs a part of the lines, and keeps it if it is shorter and violates the same guarantee. */
  const tryPart = (ids: readonly ServerId[], keeps: (line: string, i: number) => boolean): void => {
    const other = { ids, performed: play(ids, commands().filter(keeps), observe, sought) }
    if (other.performed.breach?.invariant !== best.performed.breach?.invariant) return
    if (scenarioSize(other) < scenarioSize(best)) best = other
  }
  for (;;) {
    const beforeRound = best
    let stretch = Math.ceil(commands().length / 2)
    while (stretch >= 1) {
      const before = best
      for (let at = commands().length - stretch; at > -stretch; at -= stretch) {
        tryPart(best.ids, (_, i) => i < at || i >= at + stretch)
      }
      if (stretch > 1 || best === before) stretch = Math.floor(stretch / 2)
    }
    // Removes servers that are not needed, but keeps at least three.
    for (const id of beforeRound.ids) {
      const others = best.ids.filter((other) => other !== id)
      const mentions = new RegExp(`(^|[\\s→])${id}($|[\\s→])`, 'u')
      if (others.length >= 3) tryPart(others, (line) => !mentions.test(line))
    }
    if (best === beforeRound) return best
  }
}

function scenarioSize({ ids, performed }: BrokenScenario): number {
  return performed.lines.length + ids.length
}

// Runs a scenario as a list of lines. Lines that cannot be carried out are skipped, because the
// lines that they depended on may have been removed. So any subset of the lines is a valid
// scenario.

/** What to search for: the protocol to run, and the invariant to violate (null accepts any). */
interface Target {
  readonly protocol: Protocol
  readonly invariant: string | null
}

const defaultTarget: Target = { protocol: 'raft', invariant: null }

/** The lines that were carried out, and the violation that the last line caused, if any. */
interface PerformedLines {
  readonly lines: readonly string[]
  readonly breach: Breach | null
}

/** Runs commands line by line, and stops at the first violation. */
export class LineRunner {
  readonly #ids: Set<ServerId>
  readonly #runner: CommandRunner
  readonly #lines: string[] = []
  readonly #target: Target
  #breach: Breach | null = null

  constructor(
    ids: readonly ServerId[],
    observe: Observe = underAllInvariants,
    sought: Target = defaultTarget,
  ) {
    this.#ids = new Set(ids)
    this.#runner = new CommandRunner(observe, sought.protocol)
    this.#target = sought
    this.line(`servers ${ids.join(' ')}`)
  }

  get performed(): PerformedLines {
    return { lines: this.#lines, breach: this.#breach }
  }

  /** Carries out a line, if that is possible now. */
  line(text: string): void {
    if (this.#breach !== null) return
    try {
      this.#runner.perform([parseCommand(text, this.#ids)])
    } catch (error) {
      if (error instanceof Problem && error.code !== 'INVARIANT') return
      this.#breach = breachOf(error)
    }
    this.#breach ??= this.#findBreach()
    this.#lines.push(text)
  }

  #findBreach(): Breach | null {
    const { invariant } = this.#target
    const { breaches } = this.#runner
    return breaches.find((breach) => (invariant ?? breach.invariant) === breach.invariant) ?? null
  }
}

function breachOf(error: unknown): Breach {
  if (error instanceof InvariantError) return error
  const detail = error instanceof Error ? error.message : String(error)
  return { invariant: 'assertion', detail }
}

/** Runs these lines with these servers. */
export function play(
  ids: readonly ServerId[],
  lines: readonly string[],
  observe?: Observe,
  sought?: Target,
): PerformedLines {
  const player = new LineRunner(ids, observe, sought)
  for (const line of lines) player.line(line)
  return player.performed
}

// Writes a scenario as a file that can be committed. It has a placeholder comment, the commands,
// and a final check that fails as long as the guarantee is violated.

/**
 * Formats the scenario. It passes once the code keeps the guarantee.
 *
 * @example
 * ```ts
 * writeFileSync('found.txt', writeScenario(broken))
 * ```
 */
export function writeScenario({ performed }: BrokenScenario): string {
  const { lines, breach } = performed
  const what = breach === null ? 'nothing broke' : `${breach.invariant}: ${breach.detail}`
  const head = wrapAsComment(
    `Found by the simulator, and shortened. It violated this guarantee: ${what}. ` +
      'Replace this text by the rule that prevents it, with its section (§).',
  )
  return `${[...head, ...lines, 'expect invariants'].join('\n')}\n`
}

/** Splits a text into comment lines of at most 100 characters. */
function wrapAsComment(text: string): string[] {
  const lines: string[] = []
  for (const word of text.split(' ')) {
    const last = lines.at(-1)
    if (last === undefined || last.length + word.length + 1 > 99) lines.push(`# ${word}`)
    else lines[lines.length - 1] = `${last} ${word}`
  }
  return lines
}
