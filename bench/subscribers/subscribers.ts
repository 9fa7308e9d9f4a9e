/**
 * The benchmark `subscribers`: many users with their own channels, on Kontiki and on Valkey.
 *
 * Two client processes hold the subscriptions, through one follower or Valkey's primary. Every
 * second, 500 subscriptions end, 500 begin, and 500 messages are published. Each kind sets the exit
 * status 1 if a message is missed or repeated, or if it breaks its own bounds:
 *
 * - `load` measures memory, CPU time, delays and pauses. A subscription may need 1.2 times the
 *   memory that it needs at the smallest size, and a message no more CPU time, beyond the noise.
 * - `kill` sends SIGKILL to the member with the most watches, first as a follower and then as the
 *   leader, while three clients share a lock and a queue. There must be no needless election, and
 *   no lock or job may fail or take over 5 s.
 * - `ended` begins and ends a million subscriptions. No watch may remain, and the memory may grow
 *   by 5 MiB.
 *
 * CPU times are the sum for the servers and the subscribing clients, with the 95 % confidence
 * interval of five samples. They omit the expiry of a channel's key, which comes a minute after its
 * last message.
 */
import type { Row, Settings } from '../load/benchmark.js'
import { columns, figure } from '../load/table.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import { findServer } from '../redis/valkey.ts'
import { type Broker, type KontikiBroker, sum, withKontiki, withValkey } from './brokers.ts'
import {
  growthProblems,
  killProblems,
  killTitles,
  type LevelFigures,
  type LoadFigures,
  levelProblems,
  levelTitles,
  loadTitles,
} from './subscriber-figures.ts'
import { killServingMember } from './subscriber-kill.ts'
import { heldBytes, measureLoad, subscribeAll } from './subscriber-load.ts'
import { type Rates, Users } from './users.ts'

export const about =
  'two client processes hold subscriptions on their own channels, of which 500 a second end and ' +
  'begin; three members, or Valkey with two replicas; one host, real disk'

export const measureMs = 3000

export const roundsByDefault = 1

export const kindNames = ['load', 'kill', 'ended']

const churnPerSecond = 500
const defaultMessagesPerSecond = 500

/** In the kind `ended`, this many subscriptions begin and then end together. */
const waveSize = 10_000

const tables = { load: loadTitles, kill: killTitles, ended: levelTitles }

/** The failed checks of all rounds. */
const failures: string[] = []

let hasRun = false

export async function run(settings: Settings): Promise<Row[]> {
  hasRun = true
  const { kinds = kindNames, subscriptionCounts, systems, hasRedis } = settings
  const round = new Round(settings)
  const hasKontiki = systems.includes('kontiki')
  const hasValkey = hasRedis && kinds.includes('load') && isValkeyInstalled()
  const counts = subscriptionCounts.toSorted((one, other) => one - other)
  for (const count of counts) {
    const hasLoad = kinds.includes('load')
    const hasKill = kinds.includes('kill') && count === counts.at(-1)
    if (hasKontiki && (hasLoad || hasKill)) await round.onKontiki(count, { hasLoad, hasKill })
    if (hasValkey) await round.onValkey(count)
  }
  if (hasKontiki && kinds.includes('ended')) await round.endMany()
  return round.rows
}

function isValkeyInstalled(): boolean {
  try {
    console.log(`Kontiki on Node ${process.version}; ${findServer().version}`)
    return true
  } catch (error) {
    if (!(error instanceof MissingPeer)) throw error
    console.log(`Valkey is left out: ${error.message}`)
    return false
  }
}

/** The parts of one round. Each has its own servers, so that it runs even if another has failed. */
class Round {
  readonly rows: Row[] = []
  readonly #settings: Settings
  readonly #rates: Rates
  /** Kontiki's figures with the fewest subscriptions. */
  #smallest: LoadFigures | null = null

  constructor(settings: Settings) {
    this.#settings = settings
    this.#rates = { messages: settings.rate ?? defaultMessagesPerSecond, churn: churnPerSecond }
  }

  onKontiki(count: number, kinds: { hasLoad: boolean; hasKill: boolean }): Promise<void> {
    const part = `Kontiki ${figure(count)}`
    return this.#runPart(part, withKontiki, async (broker, users) => {
      if (kinds.hasLoad) {
        const figures = await this.#measure(part, broker, users, count)
        this.#smallest ??= figures
        fail(part, growthProblems(this.#smallest, figures))
      } else await users.add(count)
      if (kinds.hasKill) await this.#kill(broker, users)
    })
  }

  onValkey(count: number): Promise<void> {
    const part = `Valkey ${figure(count)}`
    return this.#runPart(part, withValkey, (broker, users) => {
      return this.#measure(part, broker, users, count)
    })
  }

  endMany(): Promise<void> {
    const total = this.#settings.endedSubscriptions
    const part = `Kontiki, ${figure(total)} ended`
    return this.#runPart(part, withKontiki, async (broker, users) => {
      // The first wave sets the level: it compiles the code, and lets the tables grow.
      await users.add(Math.min(waveSize, total))
      await users.removeAll()
      const before = await levelOf(broker, 0)
      this.#add('ended', 'before', before)
      for (let ended = 0; ended < total; ended += waveSize) {
        await users.add(Math.min(waveSize, total - ended))
        await users.removeAll()
      }
      const after = await levelOf(broker, total)
      this.#add('ended', 'after', after)
      fail(part, levelProblems(before, after))
    })
  }

  async #measure(part: string, broker: Broker, users: Users, count: number): Promise<LoadFigures> {
    const load = { rates: this.#rates, phaseMs: this.#settings.measureMs }
    const subscribed = await subscribeAll(broker, users, count)
    const figures = { ...subscribed, ...(await measureLoad(broker, users, load)) }
    this.#add('load', part, figures)
    return figures
  }

  async #kill(broker: KontikiBroker, users: Users): Promise<void> {
    for (const role of ['follower', 'leader'] as const) {
      const part = `killed ${role}`
      console.error(`  ${part}`)
      const { figures, errors } = await killServingMember(broker, users, {
        rates: this.#rates,
        role,
      })
      this.#add('kill', part, figures)
      fail(part, [...killProblems(figures, role === 'leader'), ...summaryOf(errors)])
    }
  }

  /** Runs a part on new servers, and checks its messages. */
  async #runPart<System extends Broker>(
    part: string,
    withSystem: (action: (broker: System) => Promise<void>) => Promise<void>,
    action: (broker: System, users: Users) => Promise<unknown>,
  ): Promise<void> {
    console.error(`  ${part}`)
    await withSystem(async (broker) => {
      const users = new Users(broker, this.#settings.payloadBytes)
      await action(broker, users).catch((error) => fail(part, [String(error)]))
      const { missed, unexpected } = users.deliveries
      if (missed > 0) fail(part, [`${missed} messages were missed`])
      if (unexpected > 0) fail(part, [`${unexpected} messages arrived twice or out of order`])
      fail(part, summaryOf(users.errors))
    })
  }

  #add(table: keyof typeof tables, column: string, figures: Record<string, number>): void {
    for (const [name, value] of Object.entries(figures)) {
      const what = `subscribers ${table}: ${column}: ${name}`
      this.rows.push({ what, value, unit: '', isPrinted: true })
    }
  }
}

async function levelOf(broker: KontikiBroker, ended: number): Promise<LevelFigures> {
  const { servers, clients } = await heldBytes(broker)
  const watches = sum((await broker.states()).map((state) => state.watches))
  return { ended, watches, serverMiB: servers / 2 ** 20, clientMiB: clients / 2 ** 20 }
}

function summaryOf(errors: readonly string[]): string[] {
  return errors.length === 0 ? [] : [`${errors.length} errors, such as: ${errors[0]}`]
}

function fail(part: string, problems: Iterable<string>): void {
  for (const problem of problems) {
    failures.push(`FAILED: ${part}: ${problem}`)
    process.exitCode = 1
  }
}

/** Returns the tables of the medians of all rounds, and the verdict. */
export function report(figures: readonly Row[]): string {
  if (!hasRun) return ''
  const values = new Map(figures.map(({ what, value }) => [what, value]))
  const texts = Object.entries(tables).map(([table, titles]) => {
    const start = `subscribers ${table}`
    const names = [...values.keys()].map((what) => what.split(': '))
    const heads = new Set(names.flatMap(([first, head]) => (first === start ? [`${head}`] : [])))
    const rows = Object.entries(titles).map(([name, title]) => [
      title,
      ...[...heads].map((head) => figure(values.get(`${start}: ${head}: ${name}`))),
    ])
    return heads.size === 0 ? '' : `\n${columns([table, ...heads], rows)}`
  })
  return `${texts.join('')}\n${failures.join('\n') || 'All checks have passed.'}\n`
}
