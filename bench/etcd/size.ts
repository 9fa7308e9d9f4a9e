/**
 * The benchmark `size`: what a large store costs in Kontiki and in etcd. It fills one member, and
 * then runs the steps `restart`, `join` and `rewrite`. `--kinds join-under-writes` adds a learner
 * while a client puts 16 MiB each second. The bytes written omit the snapshot after a compaction.
 *
 * A run needs memory of 2.5 times the size for Kontiki, and more for etcd. With 4 GiB of small
 * values, `join` needs more than 24 GiB for etcd, and does not end if the system kills etcd. The
 * system can reclaim the part of etcd's memory that maps its file.
 */
import { rmSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import type { Settings } from '../load/benchmark.js'
import { makeDirectory } from '../load/group.mjs'
import { columns } from '../load/table.mjs'
import { kontikiOn } from './etcd-servers.ts'
import { Filler, keyBytes, SizedMember } from './sized-store.ts'

export const about =
  'one member of Kontiki or etcd, filled through transactions of up to 128 puts; a restart after ' +
  'SIGKILL, a learner that joins, a rewrite of all keys, and a compaction'

export const roundsMax = 1

/** The steps after the fill. Only `join-under-writes` is not run by default. */
export const kindNames = ['restart', 'join', 'join-under-writes', 'rewrite']

interface Row {
  /** The system, the store and the figure, separated by a colon and a space. */
  readonly what: string
  readonly value: number | null
}

const mebi = 1024 ** 2
const gibi = 1024 ** 3

/** The bytes that are put in each second while a member joins under writes. */
const writesPerSecond = 16 * mebi

/** How long a member gets to return its memory after a compaction and its writes. */
const returnMs = 20_000

export async function run(settings: Settings): Promise<Row[]> {
  const { kinds = ['restart', 'join', 'rewrite'], systems, sizesGiB, valueBytes } = settings
  const rows: Row[] = []
  for (const size of sizesGiB) {
    for (const bytes of valueBytes) {
      for (const system of systems) {
        const command = system === 'etcd' ? ['etcd'] : kontikiOn(settings.node)
        const store = `${system}: ${size} GiB, values of ${bytes} bytes`
        const note = (figure: string, value: number): void => {
          const row = { what: `${store}: ${figure}`, value, isPrinted: true }
          process.stderr.write(`${row.what}: ${textOf(value)}\n`)
          rows.push(row)
        }
        await new Trial(command, size * gibi, bytes, note).run(kinds)
      }
    }
  }
  return rows
}

class Trial {
  readonly #command: readonly string[]
  readonly #bytes: number
  readonly #valueBytes: number
  readonly #note: (figure: string, value: number) => void
  readonly #directory = makeDirectory('size')

  constructor(
    command: readonly string[],
    bytes: number,
    valueBytes: number,
    note: (figure: string, value: number) => void,
  ) {
    this.#command = [...command, `--quota-backend-bytes=${Math.ceil(4 * bytes) + gibi}`]
    this.#bytes = bytes
    this.#valueBytes = valueBytes
    this.#note = note
  }

  async run(kinds: readonly string[]): Promise<void> {
    const member = await SizedMember.named('first')
    try {
      member.start(this.#command, this.#directory, [])
      await member.read()
      await this.#fill(member, 'fill')
      if (kinds.includes('restart')) await this.#restart(member)
      if (kinds.includes('join')) await this.#join(member, false)
      if (kinds.includes('join-under-writes')) await this.#join(member, true)
      if (kinds.includes('rewrite')) await this.#rewrite(member)
    } finally {
      await member.stop(process.env.KONTIKI_BENCH_PROFILES === undefined ? 'SIGKILL' : 'SIGTERM')
      rmSync(this.#directory, { recursive: true, force: true })
    }
  }

  async #fill(member: SizedMember, step: string): Promise<void> {
    const filler = new Filler(member.clientUrl, this.#valueBytes)
    const transactionBytes = filler.puts * (keyBytes + this.#valueBytes)
    const count = Math.ceil(this.#bytes / transactionBytes)
    const [before, start] = [member.writtenBytes, performance.now()]
    await filler.fill(count).finally(() => filler.close())
    this.#note(`${step}, s`, secondsSince(start))
    await member.settled()
    const written = (member.writtenBytes - before) / (count * transactionBytes)
    this.#note(`${step}, bytes written for each byte put`, written)
    this.#note(`resident after the ${step}, MiB`, member.residentBytes / mebi)
  }

  async #restart(member: SizedMember): Promise<void> {
    const { revision } = await member.read()
    await member.stop('SIGKILL')
    const start = performance.now()
    member.startAgain()
    if ((await member.read()).revision !== revision) throw new Error('the restart has lost writes')
    this.#note('restart, s', secondsSince(start))
    this.#note('resident after the restart, MiB', member.residentBytes / mebi)
  }

  /** Adds a learner, waits until it has what the leader had a moment ago, and removes it. */
  async #join(leader: SizedMember, hasWrites: boolean): Promise<void> {
    const learner = await SizedMember.named(hasWrites ? 'third' : 'second')
    const { term } = await leader.read()
    const added = { peerURLs: [learner.peerUrl], isLearner: true }
    const { member } = await leader.call('cluster/member/add', added)
    const start = performance.now()
    let isOver = false
    const catchUp = async (): Promise<void> => {
      for (;;) {
        const { revision } = await leader.read()
        await delay(100)
        if ((await learner.read(true)).revision >= revision) return
      }
    }
    try {
      learner.start(this.#command, this.#directory, [leader])
      const writing = hasWrites ? this.#write(leader, () => isOver) : null
      await Promise.all([writing, catchUp().finally(() => (isOver = true))])
      const step = hasWrites ? 'new member under writes' : 'new member'
      this.#note(`${step}, s`, secondsSince(start))
      this.#note(`${step}, elections`, (await leader.read()).term - term)
      if (this.#command[0] !== 'etcd') this.#note(`${step}, snapshots`, learner.transfers)
    } finally {
      await learner.stop('SIGKILL')
      rmSync(`${this.#directory}/${learner.name}`, { recursive: true, force: true })
    }
    await leader.call('cluster/member/remove', { ID: member?.ID })
  }

  async #write(leader: SizedMember, isOver: () => boolean): Promise<void> {
    const filler = new Filler(leader.clientUrl, this.#valueBytes)
    const pauseMs = (1000 * filler.puts * this.#valueBytes) / writesPerSecond
    try {
      for (let at = 0; !isOver(); at++) await Promise.all([filler.send(at), delay(pauseMs)])
    } finally {
      filler.close()
    }
  }

  async #rewrite(member: SizedMember): Promise<void> {
    await this.#fill(member, 'rewrite')
    await member.call('kv/compaction', { revision: (await member.read()).revision })
    await member.settled()
    await delay(returnMs)
    this.#note('resident after a compaction, MiB', member.residentBytes / mebi)
  }
}

function secondsSince(start: number): number {
  return (performance.now() - start) / 1000
}

function textOf(value: number | null | undefined): string {
  if (value == null) return '-'
  return value >= 100 || Number.isInteger(value) ? value.toFixed(0) : value.toFixed(2)
}

/** Returns a table for each store, with the figures of both systems side by side. */
export function report(figures: readonly Row[]): string {
  const stores = new Map<string, Map<string, Record<string, number | null>>>()
  for (const { what, value } of figures) {
    const [system = '', store = '', figure = ''] = what.split(': ')
    if (!store.includes(' GiB, values of ')) continue
    const table = stores.get(store) ?? new Map()
    stores.set(store, table.set(figure, { ...table.get(figure), [system]: value }))
  }
  const tables = [...stores].map(([store, table]) => {
    const rows = [...table].map(([figure, { kontiki, etcd }]) => {
      const ratio = kontiki && etcd ? kontiki / etcd : null
      return [figure, textOf(kontiki), textOf(etcd), textOf(ratio)]
    })
    return `\n${columns([store, 'kontiki', 'etcd', 'ratio'], rows)}`
  })
  return tables.join('')
}
