/** Runs `torture` or `verify` in a temporary folder, which is kept after a failure. */
import { appendFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { reasonFor } from '@kontiki/server/internal/cli/errors.js'
import { type Paint, paintFor, showProgress } from '@kontiki/server/internal/cli/output.js'
import { interruption } from '@kontiki/server/internal/cli/signals.js'

export interface FolderRun {
  readonly folder: string
  /** Aborted if the command is interrupted. */
  readonly signal: AbortSignal
  /** Writes a line to the journal, which helps to analyse the folder of a failed run. */
  readonly note: (text: string) => void
  /** Shows the progress on a terminal, from now to the end of the run. */
  readonly show: (progress: () => string) => void
}

interface FolderTest<Result> {
  readonly name: string
  /** The first line of the output. */
  readonly heading: string
  /** The text to print as the verdict if the run passes. */
  readonly passed: string
  readonly run: (run: FolderRun) => Promise<Result>
  /** Format the report that precedes the verdict: `lines` as text, `fields` for `--json`. */
  readonly lines: (result: Result, paint: Paint) => string[]
  readonly fields: (result: Result) => object
}

export interface FolderFlags {
  readonly seed: string
  /** Keep the folder, whatever the result. */
  readonly keep?: true
  readonly json?: true
}

/** Runs a test in a new folder, prints its report, and sets the exit status. */
export async function runInFolder<Result extends { readonly problems: readonly string[] }>(
  test: FolderTest<Result>,
  { seed, keep, json }: FolderFlags,
): Promise<void> {
  const signal = interruption()
  const folder = await mkdtemp(join(tmpdir(), `kontiki-${test.name}-`))
  if (!json) console.log(`${test.heading}; seed ${seed}\nfolder ${folder}\n`)
  const startedAt = performance.now()
  const note = (text: string): void => {
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(3)
    appendFileSync(join(folder, 'journal.txt'), `${seconds} ${text}\n`)
  }
  let stopProgress = (): void => {}
  const show = (progress: () => string): void => {
    stopProgress = showProgress(progress)
  }
  let isKept = keep === true
  let result: Result
  try {
    result = await test.run({ folder, signal, note, show })
    isKept ||= result.problems.length > 0
  } catch (error) {
    // Keep the folder for debugging, unless the user interrupted the run.
    signal.throwIfAborted()
    isKept = true
    throw new Error(`${reasonFor(error)}; all files are kept in ${folder}`, { cause: error })
  } finally {
    stopProgress()
    if (!isKept) await rm(folder, { recursive: true, force: true, maxRetries: 10 })
  }
  const { problems } = result
  const hasPassed = problems.length === 0
  process.exitCode = hasPassed ? 0 : 1
  if (json) {
    const report = { verdict: hasPassed ? test.passed : 'failed', problems, seed }
    console.log(
      JSON.stringify({ ...report, ...test.fields(result), folder: isKept ? folder : null }),
    )
    return
  }
  const paint = paintFor(process.stdout)
  console.log(test.lines(result, paint).join('\n'))
  console.log(`verdict: ${hasPassed ? paint('green', test.passed) : paint('red', 'FAILED')}`)
  for (const problem of problems) console.log(`  ${problem}`)
  if (isKept) console.log(`all files are kept in ${folder}`)
}
