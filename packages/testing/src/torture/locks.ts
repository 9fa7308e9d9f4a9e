/**
 * The locks of a torture run. Several client processes compete for one `store.lock`, and its holder
 * is paused or killed. Each holder reports the times at which it still considered itself the
 * holder.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { connectStore, type HeldLock, KontikiError, OptionError } from 'kontiki'
import { latin1Decode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { Program, sleepUnlessAborted } from '../process/index.ts'
import { programPath, type Warden } from './warden.ts'

const lockName = 'lock'
/** The lock's TTL. A longer one would rarely expire, because each new leader restarts it. */
const ttlMs = 1000
const processCount = 3

/** The length of one step of a lock holder's work. It checks its abort signal after each step. */
const stepMs = 20
const stepsPerHold = 12

/** How long a paused holder stays paused at most, if no other process gets the lock. */
const pauseMaxMs = 20_000

/** A run must have a minimum of lock acquisitions, pauses and kills per period of this length. */
const coveragePeriodSeconds = 100

export function isLockKey(key: Uint8Array): boolean {
  return latin1Decode(key).startsWith(`${lockName}/`)
}

/** Runs a client process. It reports on standard error, and ends with its standard input. */
export async function competeForLock(servers: string[]): Promise<never> {
  process.stdin.on('end', () => process.exit()).resume()
  const store = connectStore({ servers })
  for (;;) {
    await store.lock(lockName, workWhileHolding, { ttl: `${ttlMs}ms` }).catch(async (error) => {
      if (!(error instanceof KontikiError) || error instanceof OptionError) throw error
      await sleep(stepMs)
    })
  }
}

async function workWhileHolding({ fencingToken, signal }: HeldLock): Promise<void> {
  for (let step = 0; step < stepsPerHold; step++) {
    // A monotonic clock that is comparable between the processes of one host.
    const atMs = Number(process.hrtime.bigint()) / 1e6
    // If the process was paused, its overdue timers abort the signal before this sleep ends.
    await sleep(stepMs)
    if (signal.aborted) break
    process.stderr.write(`holds ${fencingToken} ${atMs}\n`)
  }
  process.stderr.write(`ends ${fencingToken}\n`)
}

/** An interval in which a process held the lock, and its signal had not aborted. */
interface HoldInterval {
  readonly holder: string
  readonly token: number
  readonly fromMs: number
  toMs: number
}

export interface LockCounts {
  acquired: number
  /** Pauses of a process that had the lock. */
  paused: number
  /** Pauses in which the lease ended, and another process got the lock. */
  overtaken: number
  /** Kills of a process that had the lock. */
  killed: number
}

interface LockEnvironment {
  readonly servers: readonly string[]
  readonly warden: Warden
  readonly note: (line: string) => void
  readonly report: (problem: string) => void
}

export class LockClients {
  readonly #environment: LockEnvironment
  readonly #counts: LockCounts = { acquired: 0, paused: 0, overtaken: 0, killed: 0 }
  readonly #holdIntervals: HoldInterval[] = []
  /** Each running process, with the interval in which it holds the lock now, or null. */
  readonly #programs = new Map<Program, HoldInterval | null>()
  #startedCount = 0

  constructor(environment: LockEnvironment) {
    this.#environment = environment
  }

  /** Runs the processes and their faults until `over` aborts, and reports all problems. */
  async run(random: Random, over: AbortSignal): Promise<LockCounts> {
    const faults = [this.#pauseLong, this.#kill, this.#pauseShortly]
    for (let i = 0; i < processCount; i++) this.#start()
    for (let turn = 0; !over.aborted; turn++) {
      const holder = await this.#waitForHolder(random.integer(2, 5), over)
      if (holder !== null) await faults[turn % faults.length]?.call(this, holder, over)
    }
    await Promise.all([...this.#programs.keys()].map((program) => program.kill()))
    const counts = { ...this.#counts, acquired: this.#holdIntervals.length }
    const problem = lockProblem(this.#holdIntervals)
    if (problem !== null) this.#environment.report(problem)
    return counts
  }

  #start(): void {
    const { servers, warden, report } = this.#environment
    const name = `lock client ${++this.#startedCount}`
    const command = [process.execPath, programPath, 'torture', 'lock-client', ...servers]
    const onLine = (line: string): void => this.#handleOutputLine(program, line)
    const program: Program = new Program(command, { name, hasGroup: true, onLine })
    this.#programs.set(program, null)
    const { pid } = program.child
    if (pid !== undefined) warden.registerProcess(pid)
    void program.ended.then(() => {
      if (pid !== undefined) warden.unregisterProcess(pid)
      if (program.death !== null) report(`${name} ended unexpectedly ${program.death}`)
    })
  }

  #handleOutputLine(program: Program, line: string): void {
    const [word, token, atMs] = line.split(' ')
    if (word === 'ends') this.#programs.set(program, null)
    if (word !== 'holds') return
    let holding = this.#programs.get(program)
    if (holding == null) {
      holding = { holder: program.name, token: Number(token), fromMs: Number(atMs), toMs: 0 }
      this.#holdIntervals.push(holding)
      this.#programs.set(program, holding)
    }
    holding.toMs = Number(atMs)
  }

  /** Skips `passing` lock acquisitions. Resolves to the next holder, or null if the run ends. */
  async #waitForHolder(passing: number, over: AbortSignal): Promise<Program | null> {
    const last = this.#holdIntervals.length + passing
    for (; !over.aborted; await sleepUnlessAborted(over, stepMs)) {
      if (this.#holdIntervals.length <= last) continue
      const latest = this.#holdIntervals.at(-1)
      for (const [program, holding] of this.#programs) if (holding === latest) return program
    }
    return null
  }

  async #pauseShortly(program: Program, over: AbortSignal): Promise<void> {
    await this.#pause(program, () => sleepUnlessAborted(over, ttlMs / 2))
  }

  async #pauseLong(program: Program, over: AbortSignal): Promise<void> {
    const before = this.#holdIntervals.length
    const isOvertaken = (): boolean => this.#holdIntervals.length > before
    const hasHeld = await this.#pause(program, async () => {
      const endMs = performance.now() + pauseMaxMs
      await sleepUnlessAborted(over, ttlMs)
      while (!isOvertaken() && !over.aborted && performance.now() < endMs) {
        await sleepUnlessAborted(over, stepMs)
      }
    })
    if (hasHeld && isOvertaken()) this.#counts.overtaken += 1
  }

  /** Pauses a process during `wait`. Resolves to whether it held the lock when it was paused. */
  async #pause(program: Program, wait: () => Promise<void>): Promise<boolean> {
    const holding = this.#programs.get(program)
    this.#environment.note(`${program.name} is paused with token ${holding?.token}`)
    program.signal('SIGSTOP')
    await wait()
    const hasHeld = this.#programs.get(program) === holding
    if (hasHeld) this.#counts.paused += 1
    this.#environment.note(`${program.name} continues`)
    program.signal('SIGCONT')
    return hasHeld
  }

  async #kill(program: Program): Promise<void> {
    this.#environment.note(`${program.name} is killed`)
    await program.kill()
    if (this.#programs.get(program) !== null) this.#counts.killed += 1
    this.#programs.delete(program)
    this.#start()
  }
}

/** Returns the first violation of mutual exclusion or of rising tokens; null if there is none. */
function lockProblem(holdings: readonly HoldInterval[]): string | null {
  const sorted = holdings.toSorted((one, other) => one.fromMs - other.fromMs)
  for (const [at, { holder, token, fromMs, toMs }] of sorted.entries()) {
    const before = sorted[at - 1]
    if (before === undefined) continue
    const both = `${before.holder} with token ${before.token} and ${holder} with token ${token}`
    if (fromMs <= before.toMs) {
      const ms = Math.ceil(Math.min(toMs, before.toMs) - fromMs)
      return `${both} held the lock together for ${ms} ms, and neither signal had aborted`
    }
    if (token <= before.token) return `the fencing token did not rise between ${both}`
  }
  return null
}

/** Returns a problem if a long run had too little lock activity to be a meaningful test. */
export function checkLockCoverage(counts: LockCounts | null, workedMs: number): string[] {
  const seconds = Math.round(workedMs / 1000)
  const periods = Math.floor(seconds / coveragePeriodSeconds)
  if (counts === null) return []
  const { acquired, paused, overtaken, killed } = counts
  if (Math.min(acquired / 10, paused / 2, overtaken, killed) >= periods) return []
  return [`too little happened to the lock in ${seconds} s: ${JSON.stringify(counts)}`]
}
