/** Runs other programs, with their output in a log. */
import { appendFileSync } from 'node:fs'
import { Program, type ProgramOptions } from '@kontiki/testing/internal/process/index.js'

export interface CommandOptions extends ProgramOptions {
  readonly logFile?: string
  readonly input?: string
  readonly timeoutMs?: number
}

export function log(file: string, line: string): void {
  appendFileSync(file, `${new Date().toISOString()} ${line}\n`)
}

export function start(command: readonly string[], options: CommandOptions = {}): Program {
  const { logFile, input } = options
  const program = new Program(command, { hasGroup: true, ...options })
  program.child.stdin?.end(input)
  if (logFile !== undefined) {
    program.child.stdout?.on('data', (text) => appendFileSync(logFile, text))
    program.child.stderr?.on('data', (text) => appendFileSync(logFile, text))
  }
  return program
}

/** Runs a script of bash, and resolves to its output. Rejects if one of its commands fails. */
export async function shell(script: string, options: CommandOptions = {}): Promise<string> {
  const { logFile, timeoutMs = 1_800_000 } = options
  if (logFile !== undefined) log(logFile, `$ ${script}`)
  const program = start(['bash', '--norc', '-e', '-o', 'pipefail', '-c', script], options)
  const { status, signal, stdout, stderr } = await program.end(timeoutMs)
  if (status === 0) return stdout.trim()
  throw new Error(`${script.trim()}\nended with ${signal ?? status}: ${stderr.slice(-2000).trim()}`)
}

/** Quotes words for a shell. */
export function quote(...words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ')
}

/** Runs a step, and prints its time. */
export async function timed<Result>(what: string, step: () => Promise<Result>): Promise<Result> {
  const beganAt = performance.now()
  const result = await step()
  report(beganAt, what)
  return result
}

export function report(beganAt: number, line: string): void {
  const seconds = Math.round((performance.now() - beganAt) / 1000)
  console.log(`${String(seconds).padStart(4)} s  ${line}`)
}
