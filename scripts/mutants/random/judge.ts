/**
 * Decides which mutants the checks catch. Each step is recorded, so that a later run continues it.
 * The work is done in rounds: all mutants get their cheap checks before any gets its costly ones.
 */
import type { Result } from './checks.ts'
import type { Mutant } from './draw.ts'
import type { Journal } from './journal.ts'
import type { Check, Coverage } from './probes.ts'

export type Step =
  | { readonly kind: 'passed' | 'caught'; readonly mutant: string; readonly checks: Check[] }
  /** These checks fail without a mutant, so their failures prove nothing. */
  | { readonly kind: 'unreliable'; readonly checks: Check[] }

export interface Verdict {
  readonly result: 'caught' | 'survived' | 'undecided'
  /** The checks that have caught the mutant, or those that it has passed so far. */
  readonly checks: readonly Check[]
}

/** Runs checks with a mutant, or with null on the unchanged code. */
export type Run = (
  mutant: Mutant | null,
  checks: readonly Check[],
  limitMs: number,
) => Promise<Result & { readonly ms: number }>

const seedsMax = 5

/** The measured time of one mutant's checks, up to the end of each round. */
const roundsMs = [2000, 10_000, 40_000, 160_000, Infinity]

/** The most measured time in one process. An interruption loses at most this work. */
const batchMs = 20_000

/** The time to import the modules of a test file, which its measured time mostly leaves out. */
const importMs = 100

/** Without a mutant, only a broken check takes this long. */
const controlLimitMs = 600_000

/** Returns the time after which a check counts as hanging, given its usual time. */
const limitFor = (ms: number): number => 15_000 + 5 * ms

export class Judge {
  readonly #coverage: readonly Coverage[]
  readonly #journal: Journal<Step>
  readonly #steps: Step[]
  readonly #run: Run

  constructor(coverage: readonly Coverage[], journal: Journal<Step>, run: Run) {
    this.#coverage = coverage.toSorted((one, other) => one.ms - other.ms)
    this.#journal = journal
    this.#steps = journal.read()
    this.#run = run
  }

  get unreliable(): Check[] {
    return this.#steps.flatMap((step) => (step.kind === 'unreliable' ? step.checks : []))
  }

  /** Works until each mutant has a verdict. Calls `decided` for each new verdict. */
  async judge(mutants: readonly Mutant[], decided: (mutant: Mutant) => void): Promise<void> {
    const isOpen = (mutant: Mutant): boolean => this.verdictOf(mutant).result === 'undecided'
    for (const roundMs of roundsMs) {
      for (const mutant of mutants.filter(isOpen)) {
        while (isOpen(mutant)) {
          const batch = this.#nextBatch(mutant, roundMs)
          if (batch.length === 0) break
          await this.#try(mutant, batch)
        }
        if (!isOpen(mutant)) decided(mutant)
      }
    }
  }

  verdictOf(mutant: Mutant): Verdict {
    const caught = this.#checksOf(mutant, 'caught')
    if (caught.length > 0) return { result: 'caught', checks: caught }
    const isOpen = this.#nextBatch(mutant, Infinity).length > 0
    return { result: isOpen ? 'undecided' : 'survived', checks: this.#checksOf(mutant, 'passed') }
  }

  #checksOf({ name }: Mutant, kind: 'passed' | 'caught'): Check[] {
    return this.#steps.flatMap((step) => {
      return step.kind === kind && step.mutant === name ? step.checks : []
    })
  }

  /** Returns the tests that reach a mutant, the cheapest first, and then a few such seeds. */
  #planOf({ probes: [first, last] }: Mutant): Coverage[] {
    const { unreliable } = this
    const reaching = this.#coverage.filter(({ check, probes }) => {
      return probes.some((probe) => probe >= first && probe <= last) && !unreliable.includes(check)
    })
    // The cheapest seeds have the fewest faults, so seeds keep their order.
    const seeds = reaching.filter(isSeed).sort((one, other) => +one.check - +other.check)
    return [...reaching.filter((one) => !isSeed(one)), ...seeds.slice(0, seedsMax)]
  }

  #nextBatch(mutant: Mutant, roundMs: number): Coverage[] {
    const passed = this.#checksOf(mutant, 'passed')
    const batch: Coverage[] = []
    let totalMs = 0
    for (const next of this.#planOf(mutant)) {
      totalMs += next.ms + importMs
      if (passed.includes(next.check)) continue
      const [first = next] = batch
      if (totalMs > roundMs || isSeed(next) !== isSeed(first) || costOf(batch) > batchMs) break
      batch.push(next)
    }
    return batch
  }

  /**
   * Runs some checks. A failure counts only if the same checks then pass without the mutant, and
   * fail again with it. The limit of that last run follows from the time of the run before it, so
   * a busy machine is not taken for a mutant that hangs.
   */
  async #try(mutant: Mutant, batch: readonly Coverage[]): Promise<void> {
    const checks = batch.map(({ check }) => check)
    const first = await this.#run(mutant, checks, limitFor(costOf(batch)))
    if (first.kind === 'passed')
      return this.#record({ kind: 'passed', mutant: mutant.name, checks })
    const suspects = first.kind === 'failed' ? [...first.suspects] : checks
    const control = await this.#run(null, suspects, controlLimitMs)
    if (control.kind !== 'passed') {
      const broken = control.kind === 'failed' ? [...control.suspects] : suspects
      return this.#record({ kind: 'unreliable', checks: broken })
    }
    const again = await this.#run(mutant, suspects, limitFor(control.ms))
    const kind = again.kind === 'passed' ? 'passed' : 'caught'
    const found = again.kind === 'failed' ? [...again.suspects] : suspects
    this.#record({ kind, mutant: mutant.name, checks: found })
  }

  #record(step: Step): void {
    this.#journal.add(step)
    this.#steps.push(step)
  }
}

function isSeed({ check }: Coverage): boolean {
  return typeof check === 'number'
}

function costOf(batch: readonly Coverage[]): number {
  return batch.reduce((sum, { ms }) => sum + ms + importMs, 0)
}
