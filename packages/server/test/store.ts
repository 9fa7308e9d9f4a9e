/**
 * Three `kontiki serve` in a folder that is removed afterwards, and the commands that tests run
 * with them.
 */
import { StoreProcesses, waitFor } from '@kontiki/testing/internal/process/index.js'
import { type Ended, type Program, Workplace } from '../../../test/harness/running.ts'

/** Removes settings of the environment in which the tests run. */
const emptyEnvironment: NodeJS.ProcessEnv = { KONTIKI_SERVERS: undefined, NO_COLOR: '1' }

/** With this timeout a leader stays on a machine that runs many tests at once. */
const patient: NodeJS.ProcessEnv = { KONTIKI_ELECTION_TIMEOUT: '400ms' }

export class Store {
  readonly workplace: Workplace
  readonly addresses: ReadonlyMap<string, string>
  readonly running: Map<string, Program>
  /** The servers as `--servers` accepts them. */
  readonly list: string
  readonly #processes: StoreProcesses

  private constructor(workplace: Workplace, processes: StoreProcesses) {
    this.workplace = workplace
    this.addresses = new Map(Object.entries(processes.addresses))
    this.running = processes.running
    this.list = processes.list()
    this.#processes = processes
  }

  static async make(names: readonly string[] = ['a', 'b', 'c']): Promise<Store> {
    const workplace = new Workplace()
    return new Store(workplace, await StoreProcesses.onFreePorts(names, workplace.folder))
  }

  /** Starts a server and waits until it listens. */
  start(name: string, ...more: readonly string[]): Promise<Program> {
    return this.startIn(patient, name, ...more)
  }

  /** The same with additional variables of the environment. */
  startIn(environment: NodeJS.ProcessEnv, name: string, ...flags: string[]): Promise<Program> {
    const env = { TMPDIR: this.workplace.folder, ...emptyEnvironment, ...environment }
    return this.#processes.start(name, { flags, env })
  }

  async startAll(): Promise<void> {
    await Promise.all([...this.addresses.keys()].map((name) => this.start(name)))
  }

  serveArguments(name: string, ...flags: readonly string[]): string[] {
    return this.#processes.serveArguments(name, { flags })
  }

  /** Runs a command to its end. `--servers` comes from the environment. */
  run(args: readonly string[], input = '', more: NodeJS.ProcessEnv = {}): Promise<Ended> {
    const environment = { ...emptyEnvironment, KONTIKI_SERVERS: this.list, ...more }
    return this.workplace.run(args, input, environment)
  }

  /** Repeats a command until it ends as wanted, and returns that end. */
  async runUntil(args: readonly string[], isWanted: (ended: Ended) => boolean): Promise<Ended> {
    return await waitFor(`${args.join(' ')} ends as wanted`, async () => {
      const ended = await this.run(args)
      if (isWanted(ended)) return ended
      throw new Error(ended.stdout + ended.stderr)
    })
  }

  kill(name: string): Promise<void> {
    return this.#processes.stop(name, 'SIGKILL')
  }

  leader(): Promise<string> {
    return this.#processes.leader()
  }

  remove(): void {
    this.workplace.remove()
  }
}
