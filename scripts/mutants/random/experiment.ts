/**
 * The folder of a measurement: a copy of the repository, its mutants, and what the checks have
 * shown so far. Mutants are applied only to this copy.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { compiledPath, copyInto, writeSource } from '../workspace.ts'
import { listChecks, runChecks } from './checks.ts'
import { applyMutant, isTarget, type Mutant } from './draw.ts'
import { generate } from './generate.ts'
import { Journal } from './journal.ts'
import { Judge, type Run } from './judge.ts'
import type { Check, Coverage } from './probes.ts'

/** The most test files or seeds in one process of the run for coverage. */
const batchChecks = 40
const coverageLimitMs = 900_000

/** The name of the list of mutants until the copy is complete. */
const markerName = 'mutants.json.new'

export class Experiment {
  readonly mutants: readonly Mutant[]
  readonly #folder: string
  readonly #tree: string
  readonly #originals: string

  /** Continues the measurement in a folder, or begins one with the current code. */
  static async open(folder: string): Promise<Experiment> {
    if (!existsSync(join(folder, 'mutants.json'))) await create(folder)
    return new Experiment(folder)
  }

  private constructor(folder: string) {
    this.mutants = JSON.parse(readFileSync(join(folder, 'mutants.json'), 'utf8'))
    this.#folder = folder
    this.#tree = join(folder, 'tree')
    this.#originals = join(folder, 'originals')
  }

  /** Returns the judge of the mutants. Before that, each check runs once to record its coverage. */
  async prepareJudge(matching: string, progress: (line: string) => void): Promise<Judge> {
    const journal = new Journal<Coverage>(join(this.#folder, 'coverage.jsonl'))
    const isChosen = (check: Check) => typeof check === 'number' || check.includes(matching)
    await this.#measureCoverage(listChecks(this.#tree).filter(isChosen), journal, progress)
    // An interrupted run may have left a mutant in the copy.
    cpSync(this.#originals, this.#tree, { recursive: true })
    const coverage = journal.read().filter(({ check }) => isChosen(check))
    return new Judge(coverage, new Journal(join(this.#folder, 'steps.jsonl')), this.#run)
  }

  async #measureCoverage(
    all: readonly Check[],
    journal: Journal<Coverage>,
    progress: (line: string) => void,
  ): Promise<void> {
    const listMissing = () => {
      const measured = new Set(journal.read().map(({ check }) => check))
      return all.filter((check) => !measured.has(check))
    }
    for (let missing = listMissing(); missing.length > 0; missing = listMissing()) {
      progress(`coverage: ${all.length - missing.length} of ${all.length} test files and seeds`)
      cpSync(join(this.#folder, 'probed'), this.#tree, { recursive: true })
      const batch = missing.filter((one) => typeof one === typeof missing[0]).slice(0, batchChecks)
      await runChecks(this.#tree, batch, { limitMs: coverageLimitMs, coverage: journal.path })
      if (listMissing().length < missing.length) continue
      // Files that cannot be loaded, or whose tests are all skipped, record nothing.
      progress(`no coverage from: ${batch.join(', ')}`)
      for (const check of batch) journal.add({ check, ms: 0, probes: [] })
    }
  }

  readonly #run: Run = async (mutant, checks, limitMs) => {
    if (mutant !== null) {
      const source = readFileSync(join(this.#originals, mutant.file), 'utf8')
      writeSource(this.#tree, mutant.file, applyMutant(source, mutant))
    }
    const beganAt = performance.now()
    const result = await runChecks(this.#tree, checks, { limitMs })
    if (mutant !== null) copyModule(mutant.file, this.#originals, this.#tree)
    return { ...result, ms: performance.now() - beganAt }
  }
}

/** Marks a new or empty folder as that of a measurement. Throws if it has other content. */
export function reserveFolder(folder: string): void {
  mkdirSync(folder, { recursive: true })
  const names = readdirSync(folder)
  if (names.length === 0) writeFileSync(join(folder, markerName), '')
  else if (!names.includes(markerName) && !names.includes('mutants.json')) {
    throw new Error(`${folder} is not empty, and has no measurement of mutants`)
  }
}

async function create(folder: string): Promise<void> {
  reserveFolder(folder)
  const marker = join(folder, markerName)
  const tree = join(folder, 'tree')
  rmSync(tree, { recursive: true, force: true })
  await copyInto(tree)
  const files = ['kontiki', 'server', 'sqlite'].flatMap((name) => {
    const src = `packages/${name}/src`
    const paths = readdirSync(join(tree, src), { recursive: true, encoding: 'utf8' })
    return paths.map((path) => `${src}/${path.replaceAll('\\', '/')}`).filter(isTarget)
  })
  const read = (file: string) => [file, readFileSync(join(tree, file), 'utf8')] as const
  const { mutants, probed } = await generate(new Map(files.sort().map(read)))
  for (const [file, source] of probed) {
    // A mutant is compiled by `writeSource`, so the code that it is compared with must be too.
    writeSource(tree, ...read(file))
    copyModule(file, tree, join(folder, 'originals'))
    writeSource(tree, file, source)
    copyModule(file, tree, join(folder, 'probed'))
  }
  writeFileSync(marker, JSON.stringify(mutants))
  renameSync(marker, join(folder, 'mutants.json'))
}

function copyModule(file: string, from: string, to: string): void {
  for (const path of [file, compiledPath(file)]) cpSync(join(from, path), join(to, path))
}
