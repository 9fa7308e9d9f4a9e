/** A program of the control plane, with its log in a file. */
import { appendFileSync } from 'node:fs'
import { Program } from '@kontiki/testing/internal/process/index.js'

export class Pod {
  readonly name: string
  command: readonly string[]
  readonly #logFile: string
  #program: Program | null = null

  constructor(name: string, folder: string, command: readonly string[]) {
    this.name = name
    this.command = command
    this.#logFile = `${folder}/${name}.log`
  }

  /** How the program has ended by itself; null if it runs, or if it was stopped. */
  get death(): string | null {
    return this.#program?.death ?? null
  }

  start(): void {
    const onLine = (line: string): void => appendFileSync(this.#logFile, `${line}\n`)
    this.#program = new Program(this.command, { name: this.name, onLine })
  }

  signal(signal: NodeJS.Signals): void {
    this.#program?.signal(signal)
  }

  /** Rejects if the program does not end with status 0 after SIGTERM. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const program = this.#program
    this.#program = null
    if (program === null) return
    program.signal(signal)
    const { status } = await program.end(120_000)
    if (signal === 'SIGTERM' && status !== 0) {
      throw new Error(`${this.name} has ended with status ${status}: ${program.lastErrorLine}`)
    }
  }
}
