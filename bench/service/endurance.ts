/**
 * A long run of the service at one rate, with the events of an ordinary day. It prints each
 * instance's memory, file descriptors and log size as it goes.
 *
 * The first third has a rolling `deploy`, a `kill` of the leader and a `backup`, of which `--kinds`
 * selects some. With `--baseline`, the cluster begins on that release, is rolled back before its
 * last instance is upgraded, and is then upgraded completely.
 *
 * At the end, each member's copy must have every acknowledged request exactly once, and each failed
 * request whole or not at all. Otherwise the exit status is 1.
 */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Group } from '../load/group.mjs'
import { figure } from '../load/table.mjs'
import type { Failure } from './instance.ts'
import { Ledger, type StoredData } from './ledger.ts'
import { descendantsOf, resourcesOf } from './resources.ts'
import { versionOf } from './systems.ts'
import { instances, type Outcome, p99Of, Traffic } from './traffic.ts'

export const eventNames = ['deploy', 'kill', 'backup']

export interface Plan {
  readonly durationMs: number
  readonly rate: number
  readonly events: readonly string[]
  readonly deploys: readonly Deploy[]
}

/** A rolling deploy of the code in the folder `library`. */
export interface Deploy {
  readonly library: string
  /** Leaves the last instance as it is, so that the cluster can roll back. */
  readonly isPartial: boolean
}

const mebi = 2 ** 20

export class Endurance {
  readonly #group: Group
  readonly #plan: Plan
  readonly #traffic: Traffic
  readonly #ledger = new Ledger()
  readonly #failures: Failure[] = []
  readonly #startMs = Date.now()
  /** The outcomes since the last sample. */
  readonly #recent: Outcome[] = []
  #requests = 0

  constructor(group: Group, plan: Plan) {
    this.#group = group
    this.#plan = plan
    this.#traffic = new Traffic(group)
  }

  /** Prints the course of the run. Resolves with whether the data is right at the end. */
  async run(): Promise<boolean> {
    const { durationMs, rate } = this.#plan
    let isOver = false
    const sampling = setInterval(() => this.#sample(), Math.max(5000, durationMs / 60))
    const events = this.#causeEvents().finally(() => {
      isOver = true
      clearInterval(sampling)
    })
    await Promise.all([events, this.#traffic.offer(rate, () => isOver, this.#record)])
    for (const instance of instances) await this.#collectFailures(instance)
    this.#printFailures()
    await this.#traffic.waitForJobs()
    return this.#verify()
  }

  readonly #record = (outcome: Outcome): void => {
    const { request, error } = outcome
    this.#requests++
    this.#recent.push(outcome)
    this.#ledger.record(request, error === null)
    if (error !== null) this.#failures.push({ atMs: Date.now(), text: `${request.kind}: ${error}` })
  }

  /** The events come in the first third, so that the rest shows whether the memory levels off. */
  async #causeEvents(): Promise<void> {
    const { durationMs, events, deploys } = this.#plan
    const steps: (() => Promise<void>)[] = []
    for (const { library, isPartial } of events.includes('deploy') ? deploys : []) {
      const replaced = isPartial ? instances.slice(0, -1) : instances
      for (const instance of replaced) steps.push(() => this.#replace(instance, library))
    }
    if (events.includes('kill')) steps.push(() => this.#killLeader())
    if (events.includes('backup')) steps.push(() => this.#backUp())
    const pauseMs = durationMs / 3 / Math.max(1, steps.length)
    for (const step of steps) {
      await delay(pauseMs)
      await step()
    }
    await delay(Math.max(pauseMs, this.#startMs + durationMs - Date.now()))
  }

  async #replace(instance: number, library: string): Promise<void> {
    this.#print(`deploying ${versionOf(library)} to instance ${instance}`)
    await this.#traffic.remove(instance)
    await this.#group.ask(instance, 'close')
    await this.#collectFailures(instance)
    await this.#group.members[instance]?.kill()
    await this.#restart(instance, { library })
  }

  async #killLeader(): Promise<void> {
    const leader = await this.#group.find('leads')
    await this.#collectFailures(leader)
    this.#print(`killing the leader, instance ${leader}`)
    await Promise.all([this.#traffic.remove(leader), this.#group.members[leader]?.kill()])
    await this.#restart(leader)
  }

  async #restart(instance: number, changes: object = {}): Promise<void> {
    await this.#group.restart(instance, changes)
    this.#traffic.add(instance)
    this.#print(`instance ${instance} is ready`)
  }

  async #backUp(): Promise<void> {
    this.#print('taking a backup')
    const bytes = await this.#group.ask<number>(0, 'backUp')
    this.#print(`the backup has ${figure(bytes / mebi)} MiB`)
  }

  async #collectFailures(instance: number): Promise<void> {
    this.#failures.push(...(await this.#group.ask<Failure[]>(instance, 'takeFailures')))
  }

  /** Prints what each instance uses, together with its helper processes. */
  async #sample(): Promise<void> {
    const outcomes = this.#recent.splice(0)
    const pids = this.#group.members.map(({ child }) => child.pid as number)
    const used = await Promise.all(pids.map((pid) => resourcesOf([pid, ...descendantsOf(pid)])))
    const logs = instances.map((at) => logBytesOf(join(this.#group.directory, `s${at}`)) / mebi)
    const list = (values: number[]): string => values.map(Math.round).join(' ')
    const parts = [
      `${outcomes.length} requests, p99 ${figure(p99Of(outcomes))} ms`,
      `memory ${list(used.map((one) => one.memoryMiB))} MiB`,
      `processes ${list(used.map((one) => one.processes))}`,
      `descriptors ${list(used.map((one) => one.descriptors))}`,
      `log ${list(logs)} MiB`,
    ]
    this.#print(parts.join('; '))
  }

  /** Prints equal failures of one second in one line. */
  #printFailures(): void {
    console.log(`${this.#requests} requests, ${this.#failures.length} failures`)
    const counts = new Map<string, number>()
    for (const { atMs, text } of this.#failures.toSorted((a, b) => a.atMs - b.atMs)) {
      const line = `${this.#timeOf(atMs)} ${text}`
      counts.set(line, (counts.get(line) ?? 0) + 1)
    }
    for (const [line, count] of counts) console.log(`${line} (${count})`)
  }

  async #verify(): Promise<boolean> {
    let isRight = true
    for (const instance of instances) {
      const data = await this.#group.ask<StoredData>(instance, 'storedData')
      const problems = this.#ledger.problemsOf(data)
      const sizes = (['orders', 'transfers', 'receipts', 'counters'] as const).map(
        (name) => `${Object.keys(data[name]).length} ${name}`,
      )
      const verdict = problems.length === 0 ? 'right' : `wrong in ${problems.length} places`
      const content = `${sizes.join(', ')}, ${data.taskRuns} runs of the task`
      console.log(`the data of instance ${instance} is ${verdict}: ${content}`)
      for (const problem of problems.slice(0, 20)) console.log(`  ${problem}`)
      if (problems.length > 0) isRight = false
    }
    return isRight
  }

  #print(text: string): void {
    console.log(`${this.#timeOf(Date.now())} ${text}`)
  }

  #timeOf(atMs: number): string {
    return `${String(Math.round((atMs - this.#startMs) / 1000)).padStart(5)} s:`
  }
}

function logBytesOf(dataDir: string): number {
  return readdirSync(dataDir)
    .filter((name) => name.endsWith('.log'))
    .map((name) => statSync(join(dataDir, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0)
}
