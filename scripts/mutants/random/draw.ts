/** Selects the code that carries a guarantee, and draws a sample of its mutants. */
import { createHash } from 'node:crypto'

export interface Mutant {
  /** The place and the change, such as `a.ts:3:7 x > 0 => true`. */
  readonly name: string
  readonly file: string
  /** The first and the last line of the replaced code, counted from 1. */
  readonly lines: readonly [number, number]
  /** The offsets of the replaced code in the file. */
  readonly start: number
  readonly end: number
  readonly replacement: string
  /** A check reaches the mutant if it reaches a probe from the first of these to the second. */
  readonly probes: readonly [number, number]
}

const targets = [
  /^packages\/kontiki\/src\/(raft|replica|storage|member|host|store)\//,
  /^packages\/kontiki\/src\/disk\/(directory-lock|lock-|takeover)/,
  /^packages\/kontiki\/src\/(state-machine|client)\/session/,
  /\/src\/store-api\/\w+\/(lock|holder|own-deletions|lease|spare-leases|update|key-end)/,
  /\/src\/store-api\/tasks\//,
  /\/src\/store-api\/queues\/(?!survey)/,
  /^packages\/sqlite\/src\/\w+\/([\w-]*(transaction|trial)|early-write|held-entries)/,
  /^packages\/sqlite\/src\/(write-lock\/|client\/lock-link)/,
  /^packages\/sqlite\/src\/\w+\/(recorded-statement|outer-writes|request-server|turn-budget)\./,
  /^packages\/sqlite\/src\/(hrana\/|session\/|.*foreign-key)/,
  /^packages\/sqlite\/src\/.*\/(unawaited|statement-use|unhandled-errors|nesting)/,
  /^packages\/sqlite\/src\/adapters\/\w+\/transactions/,
  /\/src\/store-api\/\w+\/change-iterator/,
  /^packages\/sqlite\/src\/(engine|member)\//,
  /^packages\/server\/src\/etcd\/services\//,
]

/** Messages, reports, and the core's assertions. The errors of the storage also decide retries. */
const leftOut =
  /(describe|(?<!storage\/|unhandled-)errors|notices|warnings|status|invariants|index)\.ts$/

export function isTarget(file: string): boolean {
  return file.endsWith('.ts') && targets.some((one) => one.test(file)) && !leftOut.test(file)
}

/** Numbers the mutants whose shortened names are equal, since verdicts are recorded by name. */
export function withUniqueNames(mutants: readonly Mutant[]): Mutant[] {
  const counts = new Map<string, number>()
  return mutants.map((mutant) => {
    const count = (counts.get(mutant.name) ?? 0) + 1
    counts.set(mutant.name, count)
    return count === 1 ? mutant : { ...mutant, name: `${mutant.name} #${count}` }
  })
}

/** Draws `count` mutants. A larger sample of the same seed begins with the smaller one. */
export function draw(mutants: readonly Mutant[], count: number, seed: number): Mutant[] {
  const rankOf = ({ name }: Mutant): string => {
    return createHash('sha256').update(`${seed} ${name}`).digest('hex')
  }
  const ranked = mutants.map((mutant) => ({ mutant, rank: rankOf(mutant) }))
  ranked.sort((one, other) => (one.rank < other.rank ? -1 : 1))
  return ranked.slice(0, count).map(({ mutant }) => mutant)
}

/** Returns the mutants whose code has a line that `git diff --unified=0` shows as new. */
export function inChangedLines(mutants: readonly Mutant[], diff: string): Mutant[] {
  const hunks = diff.split(/^\+\+\+ b\//m).flatMap((part) => {
    const file = part.slice(0, part.indexOf('\n'))
    return [...part.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)].map(([, first, count = '1']) => {
      return { file, first: Number(first), last: Number(first) + Number(count) - 1 }
    })
  })
  return mutants.filter(({ file, lines: [from, to] }) => {
    return hunks.some((hunk) => {
      return hunk.file === file && Math.max(from, hunk.first) <= Math.min(to, hunk.last)
    })
  })
}

export function applyMutant(source: string, { start, end, replacement }: Mutant): string {
  return source.slice(0, start) + replacement + source.slice(end)
}
