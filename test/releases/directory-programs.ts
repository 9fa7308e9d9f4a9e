/**
 * Programs whose whole data directory is recorded: additional state machines, databases,
 * keys that expire, tasks, jobs, channels, replay records, locks of other hosts, repairs,
 * discovery, etcd's import and the storage of `openReplica`. Do not change what they read.
 */
import { createHash } from 'node:crypto'
import fs, { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type * as Sqlite from '@kontiki/sqlite'
import { freePorts, Program, waitFor } from '@kontiki/testing/internal/process/index.js'
import type * as Replica from 'kontiki/replica'
import { openJournal } from './journal.ts'
import { type Kontiki, keysOf } from './programs.ts'

export interface Release {
  readonly kontiki: Kontiki
  readonly sqlite: typeof Sqlite
  readonly replica: typeof Replica
  /** The path of `kontiki-etcd`. */
  readonly etcd: string
}

export interface Running {
  write(round: number): Promise<void>
  read(): Promise<unknown>
  /** What `read` must return years later, if time changes it. */
  readLater?(): Promise<unknown>
  close(): Promise<unknown>
}

/** A directory and what its release has read from it. A file is its size and its beginning. */
export interface DirectoryRecording {
  readonly program: keyof typeof directoryPrograms
  readonly files: Readonly<Record<string, readonly [size: number, base64: string]>>
  readonly contents: unknown
}

/** The number of entries after which a server takes a snapshot. */
type Snapshots = { readonly logEntriesMax: number }

function settingsOf(dataDir: string, snapshots: Snapshots) {
  return { dataDir, snapshots, timeoutMs: 60_000, segmentBytes: 8192, reserveBytes: 0 }
}

/** Its state needs format 2 of the snapshot: it has a Date and a shared object. */
function bookings({ defineMachine, CommandRefused }: Kontiki) {
  type Booking = { at: Date; seats: number }
  return defineMachine({
    version: 1,
    state: () => ({ byName: new Map<string, Booking>(), all: [] as Booking[] }),
    commands: {
      book({ byName, all }, name: string, { index }) {
        if (name === '') throw new CommandRefused('the name is empty')
        if (!byName.has(name)) all.push({ at: new Date(index), seats: 0 })
        const booking = byName.get(name) ?? (all.at(-1) as Booking)
        byName.set(name, booking)
        booking.seats += 1
      },
    },
    queries: { all: ({ all }) => all.map(({ at, seats }) => [at.getTime(), seats]) },
  })
}

async function book(commands: { book(name: string): Promise<void> }, round: number) {
  for (const name of ['ada', `größe ${round}`, 'ada']) await commands.book(name)
  await commands.book('').catch((error) => {
    if (error.code !== 'REFUSED') throw error
  })
}

const migrations = [
  `CREATE TABLE visits (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT,
    token DEFAULT (hex(randomblob(6))), at DEFAULT CURRENT_TIMESTAMP)`,
]

function visits(db: Pick<Sqlite.Database, 'run' | 'all'>): Omit<Running, 'close'> {
  return {
    async write(round) {
      for (const name of ['ada', 'bob', `größe ${round}`]) {
        await db.run('INSERT INTO visits (name) VALUES (?)', [name])
      }
    },
    read: () => db.all('SELECT * FROM visits ORDER BY id'),
  }
}

async function machineAlone({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const machine = bookings(kontiki)
  const server = await kontiki.openServer({ ...settingsOf(dataDir, snapshots), machine })
  const write = (round: number) => book(server.commands, round)
  return { write, read: () => server.queries.all(), close: () => server.close() }
}

async function machinesBeside({ kontiki, sqlite }: Release, dataDir: string, snapshots: Snapshots) {
  const machines = {
    bookings: bookings(kontiki),
    journal: kontiki.defineDiskMachine({ version: 1, open: openJournal }),
    db: sqlite.defineDatabase({ migrations }),
  }
  const values = kontiki.bytesCodec
  const store = await kontiki.openStore({ ...settingsOf(dataDir, snapshots), machines, values })
  const { journal, db } = store.machines
  return {
    async write(round: number) {
      await store.put(`key ${round}`, Uint8Array.of(round))
      await book(store.machines.bookings.commands, round)
      await journal.propose(Buffer.from(`line ${round}`))
      await visits(db).write(round)
    },
    read: async () => [
      await keysOf(store),
      await store.machines.bookings.queries.all(),
      `${Buffer.from(await journal.query(Uint8Array.of()))}`,
      await visits(db).read(),
    ],
    close: () => store.close(),
  }
}

async function database({ sqlite }: Release, dataDir: string, snapshots: Snapshots) {
  const db = await sqlite.openDatabase({ ...settingsOf(dataDir, snapshots), migrations })
  return { ...visits(db), close: () => db.close() }
}

/** Keys and counters that expire after a day, after a century, and never. */
async function expiringKeys({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const values = kontiki.bytesCodec
  const store = await kontiki.openStore({ ...settingsOf(dataDir, snapshots), values })
  return {
    async write(round: number) {
      const value = Uint8Array.of(round)
      for (const [life, ttl] of [
        ['day', '1d'],
        ['century', '36500d'],
        ['ever', undefined],
      ]) {
        await store.put(`${life}/put ${round}`, value, { ttl })
        await store.update(`${life}/put ${round}`, () => Uint8Array.of(255))
        await store.putIfAbsent(`${life}/first`, value, { ttl })
        await store.transaction({ do: [{ put: `${life}/transaction`, value, ttl }] })
        await Promise.all([5, -2, 1].map((by) => store.increment(`${life}/count`, by, { ttl })))
      }
      await store.put('ever/kept', value, { ttl: '1d' })
      await store.put('ever/kept', value)
      await store.put('brief', value, { ttl: '10ms' })
      await waitFor('the expiry', async () => (await store.get('brief')) === null)
    },
    read: () => keysOf(store),
    readLater: async () => (await keysOf(store)).filter(([key]) => !key.startsWith('day/')),
    close: () => store.close(),
  }
}

/** Expiries that were set, extended, shortened or removed after the key was written. */
async function changedExpiries({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const store = await kontiki.openStore<number>(settingsOf(dataDir, snapshots))
  const lives = Object.entries({ day: '1d', century: '36500d', ever: null })
  const read = async () => {
    const rows: [string, ...unknown[]][] = []
    for await (const one of store.entries({ prefix: '' })) {
      rows.push([one.key, one.value, one.version, one.modRevision, one.expiresAt ?? null])
    }
    return rows
  }
  return {
    async write(round: number) {
      for (const [before, first] of lives) {
        for (const [after, ttl] of lives) {
          const key = `${after}/was ${before} ${round}`
          await store.increment(key, 5, { ttl: first ?? undefined })
          await store.setTtl(key, ttl)
          await store.increment(key, -1, { create: false })
          if (ttl === null) continue
          await store.put(`${key} updated`, round, { ttl: first ?? undefined })
          await store.update(`${key} updated`, () => 255, { ttl })
        }
      }
      await store.increment('ever/missing', -1, { create: false })
    },
    read,
    readLater: async () => (await read()).filter(([key]) => !key.startsWith('day/')),
    close: () => store.close(),
  }
}

/** Transactions that share log entries, with and without a timestamp. */
async function sharedTransactions({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const values = kontiki.bytesCodec
  const store = await kontiki.openStore({ ...settingsOf(dataDir, snapshots), values })
  const claim = (prefix: string, ttl?: string) => {
    const names = ['a', 'b', 'b', 'c']
    return Promise.all(
      names.map((name, at) => store.putIfAbsent(prefix + name, Uint8Array.of(at), { ttl })),
    )
  }
  return {
    async write(round: number) {
      await waitFor('a shared entry', async () => {
        // Only many concurrent transactions activate the feature.
        await Promise.all(Array.from({ length: 30 }, () => claim(`ever ${round}/`)))
        const before = store.server.status().lastApplied
        await claim(`ever ${round}/`)
        return store.server.status().lastApplied - before < 4
      })
      await claim(`later ${round}/`)
      await claim(`century ${round}/`, '36500d')
    },
    read: () => keysOf(store),
    close: () => store.close(),
  }
}

/** Tasks whose first attempt has failed. Their slot lasts until 2069. */
async function taskAttempts({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const values = kontiki.bytesCodec
  const store = await kontiki.openStore({ ...settingsOf(dataDir, snapshots), values })
  return {
    async write(round: number) {
      const stop = new AbortController()
      const settings = { attempts: 3, signal: stop.signal, onError: () => stop.abort() }
      await store.every(`task ${round}`, '36500d', () => Promise.reject(new Error('no')), settings)
    },
    async read() {
      const rows: string[][] = []
      for await (const { key, value, leaseId } of store.entries({ prefix: 'every/' })) {
        if (!leaseId) rows.push([key, Buffer.from(value).toString()])
      }
      return rows
    },
    close: () => store.close(),
  }
}

/** Jobs that are done, have failed, wait, and are delayed. */
async function queuedJobs({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const store = await kontiki.openStore(settingsOf(dataDir, snapshots))
  const settings = { keep: '3650d', keepFailed: '3650d' }
  const [worked, idle] = [
    store.queue<number, number>('worked', settings),
    store.queue<number>('idle'),
  ]
  return {
    async write(round: number) {
      const stop = new AbortController()
      const double = (input: number) => (input < 0 ? Promise.reject(new Error('no')) : 2 * input)
      const working = worked.work(double, { attempts: 1, signal: stop.signal, onError: () => {} })
      for (const [state, input] of Object.entries({ done: round, failed: -1 })) {
        const id = `${state} ${round}`
        await worked.add(input, { id })
        await waitFor(id, async () => (await worked.get(id))?.state === state)
      }
      stop.abort()
      await working
      await idle.add(round, { id: `waiting ${round}`, priority: round % 2 ? 'high' : 'low' })
      await idle.add(round, { id: `delayed ${round}`, delay: '3650d' })
    },
    read() {
      const queues = Object.entries({ done: worked, failed: worked, waiting: idle, delayed: idle })
      const jobs = [0, 1, 2, 3, 9].flatMap((round) => {
        return queues.map(async ([state, queue]) => {
          const job = await queue.get(`${state} ${round}`)
          return job && [job.id, job.state, job.input ?? null, job.result ?? null]
        })
      })
      return Promise.all(jobs)
    },
    close: () => store.close(),
  }
}

/** Queues with a waiting job each. Those of odd rounds are paused, and the others were resumed. */
async function pausedQueues({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const store = await kontiki.openStore(settingsOf(dataDir, snapshots))
  const queueOf = (round: number) => store.queue<number>(`queue ${round}`)
  return {
    async write(round: number) {
      await queueOf(round).pause()
      await queueOf(round).addAll([{ input: round, id: 'job' }])
      if (round % 2 === 0) await queueOf(round).resume()
    },
    read() {
      const queues = [0, 1, 2, 3, 9].map(queueOf)
      return Promise.all(
        queues.map(async (one) => [await one.isPaused(), (await one.counts()).waiting]),
      )
    },
    close: () => store.close(),
  }
}

/** Jobs that were replaced while they ran, waited, or were delayed. All wait with the new input. */
async function replacedJobs({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const store = await kontiki.openStore(settingsOf(dataDir, snapshots))
  const queueOf = (round: number) => store.queue<string>(`queue ${round}`)
  return {
    async write(round: number) {
      const queue = queueOf(round)
      const replace = (id: string) => queue.add('new', { id, replace: true })
      const stop = new AbortController()
      await queue.add('old', { id: 'running' })
      const replaceOwnJob = async (): Promise<void> => {
        stop.abort()
        await replace('running')
      }
      await queue.work(replaceOwnJob, { signal: stop.signal, grace: '1m' })
      await queue.add('old', { id: 'waiting', priority: 'low' })
      await queue.add('old', { id: 'delayed', delay: '3650d' })
      for (const id of ['waiting', 'delayed']) await replace(id)
    },
    read() {
      const jobs = [0, 1, 2, 3, 9].flatMap((round) =>
        ['running', 'waiting', 'delayed'].map(async (id) => {
          const job = await queueOf(round).get(id)
          return job && [job.id, job.state, job.input]
        }),
      )
      return Promise.all(jobs)
    },
    close: () => store.close(),
  }
}

/** Messages with their ids, published alone and together. The channel's key has expired since. */
async function channelMessages({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const settings = { ...settingsOf(dataDir, snapshots), historyMs: Infinity }
  const store = await kontiki.openStore<string>(settings)
  const channel = store.channel<unknown>('rooms/größe')
  return {
    async write(round: number) {
      await store.putIfAbsent('first id', await channel.currentId())
      await Promise.all([round, 'größe', null, [{ round }]].map((one) => channel.publish(one)))
      await channel.publish(`end of ${round}`)
      await store.put('last message', `end of ${round}`)
    },
    async read() {
      const after = (await store.get('first id'))?.value
      const last = (await store.get('last message'))?.value
      const rows: unknown[] = []
      for await (const { id, message } of channel.subscribe({ after })) {
        rows.push([id, message])
        if (message === last) break
      }
      return rows
    },
    close: () => store.close(),
  }
}

/** Yearly tasks that were stopped before their first run, which has become due since. */
async function pendingTasks({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const store = await kontiki.openStore(settingsOf(dataDir, snapshots))
  const statusOf = async (round: number) =>
    (await store.get(`every/t${round}:status`))?.value ?? null
  return {
    async write(round: number) {
      const stop = new AbortController()
      const repeating = store.every(`t${round}`, '0 0 1 7 *', () => {}, { signal: stop.signal })
      await waitFor('the status', () => statusOf(round))
      stop.abort()
      await repeating
    },
    read: () => Promise.all([0, 1, 2, 3, 9].map(statusOf)),
    close: () => store.close(),
  }
}

/** A database with deleted rows, and with the position of its periodic comparison. */
async function comparedDatabase({ sqlite }: Release, dataDir: string, snapshots: Snapshots) {
  const db = await sqlite.openDatabase({ ...settingsOf(dataDir, snapshots), migrations })
  return {
    async write(round: number) {
      await db.run('INSERT INTO visits (name) VALUES (?)', ['deleted '.repeat(2000)])
      await db.run('DELETE FROM visits WHERE length(name) > 100')
      await visits(db).write(round)
      // The leader compares one range every ten seconds.
      if (round === 0) await setTimeout(12_000)
    },
    read: visits(db).read,
    close: () => db.close(),
  }
}

/** Opens a member of `replayRecords`, which stops unless its replay matches its records. */
export function openTill(kontiki: Kontiki, place: TillPlace, fee: number) {
  const machine = kontiki.defineMachine({
    version: 1,
    state: () => ({ total: 0, sales: new Map<string, { price: number }>() }),
    commands: {
      sell(state, price: number) {
        state.sales.set(`größe ${price}`, { price })
        state.total += price + fee
        return state.total
      },
    },
    queries: { all: ({ total, sales }) => [total, [...sales]] },
  })
  const { id, servers } = place
  const snapshots = { ...place.snapshots, acceptChangedReplay: false }
  const settings = settingsOf(join(place.dataDir, id), snapshots)
  return kontiki.openServer({ ...settings, id, servers, bootstrap: true, machine })
}

interface TillPlace {
  readonly id: string
  readonly servers: string
  readonly dataDir: string
  readonly snapshots: Snapshots
}

/** Three members that have compared the digests of their state, and stored them for a replay. */
async function replayRecords({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const servers = (await freePorts(3)).map((port, at) => `${'abc'[at]}=127.0.0.1:${port}`).join()
  const open = (id: string) => openTill(kontiki, { id, servers, dataDir, snapshots }, 0)
  const members = await Promise.all(['a', 'b', 'c'].map(open))
  return {
    async write(round: number) {
      for (const [at, { commands }] of members.entries()) await commands.sell(10 * round + at)
      // Members make a record for each second of the cluster's time.
      await setTimeout(1100)
    },
    read: () => Promise.all(members.map(({ queries }) => queries.all())),
    close: () => Promise.all(members.map((member) => member.close())),
  }
}

/** A member of `openReplica`, whose storage has a file for each value and each record. */
async function ownStorage({ replica }: Release, dataDir: string, snapshots: Snapshots) {
  const path = (name: string | number) => join(dataDir, String(name))
  const indexesFrom = (first: number) => {
    const indexes = readdirSync(dataDir).map(Number)
    return indexes.filter((index) => index >= first).sort((one, other) => one - other)
  }
  const storage: Replica.ReplicaStorage = {
    get: (key) => (existsSync(path(key)) ? readFileSync(path(key)) : null),
    set: (key, value) => writeFileSync(path(key), value),
    delete: (key) => fs.rmSync(path(key), { force: true }),
    readLog: (first) =>
      indexesFrom(first).map((index) => ({ index, bytes: readFileSync(path(index)) })),
    appendLog: (index, bytes) => writeFileSync(path(index), bytes),
    deleteLog(first, last) {
      for (const index of indexesFrom(first)) if (index <= last) fs.rmSync(path(index))
    },
  }
  const items: string[] = []
  const stateMachine = {
    apply: (item: string) => items.push(item),
    query: () => items,
    snapshot: () => items.map((item) => Buffer.from(item)),
    restore(chunks: Iterable<Uint8Array>) {
      for (const chunk of chunks) items.push(Buffer.from(chunk).toString())
    },
  }
  const transport = replica.memoryNetwork().transport('a')
  const settings = { id: 'a', voters: ['a'], snapshots, timeoutMs: 60_000 }
  const member = await replica.openReplica({ ...settings, stateMachine, storage, transport })
  return {
    async write(round: number) {
      for (const item of ['ada', 'bob', 'eve', `größe ${round}`]) await member.propose(item)
    },
    read: () => member.query(null),
    close: () => member.close(),
  }
}

/** Version 2 adds a field, and migrates the list of guests to a Map. */
function party({ defineMachine }: Kontiki, version: 1 | 2) {
  type Guest = [name: string, ticket: [number, number, string]]
  type State = { list?: Guest[]; byName?: Map<Guest[0], Guest[1]>; seats?: number }
  const toMap = (state: State): void => {
    state.byName = new Map(state.list)
    delete state.list
  }
  return defineMachine({
    version,
    state: (): State => (version === 1 ? { list: [] } : { byName: new Map(), seats: 100 }),
    ...(version === 1 ? {} : { migrate: { 2: toMap } }),
    commands: {
      join({ list, byName }, name: string, { dateMs, random, seed }) {
        const guest: Guest = [name, [dateMs, random(), seed.join()]]
        list?.push(guest)
        byName?.set(...guest)
      },
    },
    queries: { all: (state) => ({ ...state, byName: [...(state.byName ?? [])] }) },
  })
}

async function migratedMachine({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const open = (version: 1 | 2) => {
    const machines = { party: party(kontiki, version) }
    return kontiki.openStore({ ...settingsOf(dataDir, snapshots), machines })
  }
  if (!existsSync(join(dataDir, 'identity.json'))) {
    await using before = await open(1)
    await before.machines.party.commands.join('ada')
  }
  const store = await open(2)
  const { commands, queries } = store.machines.party
  await waitFor('the migration', async () => (await queries.all()).seats)
  const write = (round: number) => commands.join(`größe ${round}`)
  return { write, read: () => queries.all(), close: () => store.close() }
}

async function transactions({ sqlite }: Release, dataDir: string, snapshots: Snapshots) {
  const insert = 'INSERT INTO visits (name) VALUES (?) RETURNING *'
  const procedures = { visit: { 1: (tx: Sqlite.Transaction) => tx.get(insert, ['procedure']) } }
  const settings = { ...settingsOf(dataDir, snapshots), migrations, procedures }
  const db = await sqlite.openDatabase(settings)
  const write = async (round: number): Promise<void> => {
    await db.transaction(async (tx) => {
      await visits(tx).write(round)
      await tx.exec('SAVEPOINT before')
      await tx.run('DELETE FROM visits')
      await tx.exec('ROLLBACK TO before')
      await tx.exec(`ALTER TABLE visits ADD round${round} DEFAULT ${round}`)
      await visits(tx).read()
    })
    // The transaction loses the write lock, so that another write makes its commit fail.
    const late = await db.begin({ holdMs: 1 })
    await visits(late).read()
    await late.run(insert, ['conflict'])
    await db.batch([{ sql: insert, params: ['batch'], expectRows: 1 }])
    await late.commit().catch((error) => {
      if (error.code !== 'CONFLICT') throw error
    })
    await db.call('visit')
  }
  return { write, read: visits(db).read, close: () => db.close() }
}

/** Transactions that enter the log in pieces, and that use a temporary table. */
async function largeTransactions({ sqlite }: Release, dataDir: string, snapshots: Snapshots) {
  const db = await sqlite.openDatabase({ ...settingsOf(dataDir, snapshots), migrations })
  const write = async (round: number): Promise<void> => {
    await db.transaction(async (tx) => {
      await tx.exec('CREATE TEMP TABLE names (name TEXT)')
      for (const letter of round === 1 ? 'ab' : 'a') {
        await tx.run('INSERT INTO names VALUES (?)', [letter.repeat(round % 2 ? 1_100_000 : 1)])
      }
      await tx.exec('INSERT INTO visits (name) SELECT name FROM names')
      await tx.exec('DROP TABLE names')
    })
  }
  const read = async () => {
    const rows = JSON.stringify(await visits(db).read())
    return [rows.length, createHash('sha256').update(rows).digest('hex')]
  }
  return { write, read, close: () => db.close() }
}

/** Opens a store as another host would on NFS. */
async function onOtherHost<Store>(open: () => Promise<Store>): Promise<Store> {
  const [{ statfsSync }, { hostname }] = [fs, os]
  const onNfs = (path: string) => Object.assign(statfsSync(path), { type: 0x6969 })
  Object.assign(fs, { statfsSync: onNfs })
  os.hostname = () => 'other-host'
  syncBuiltinESMExports()
  return open().finally(() => {
    Object.assign(fs, { statfsSync })
    os.hostname = hostname
    syncBuiltinESMExports()
  })
}

/** The first holder runs on another host, and leaves the record of its lock, as in a crash. */
async function lockOfOtherHost({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const values = kontiki.bytesCodec
  const open = () => kontiki.openStore({ ...settingsOf(dataDir, snapshots), values })
  const isFirst = !existsSync(join(dataDir, 'identity.json'))
  const store = await (isFirst ? onOtherHost(open) : open())
  const lockFile = (ending: string) => readdirSync(dataDir).find((name) => name.endsWith(ending))
  if (!isFirst && !lockFile('.fenced')) throw new Error('the other host has not been fenced')
  return {
    write: async (round: number) => void (await store.put(`key ${round}`, Uint8Array.of(round))),
    read: () => keysOf(store),
    async close() {
      if (!isFirst) return store.close()
      const path = join(dataDir, lockFile('.host') as string)
      const record = readFileSync(path)
      await store.close()
      writeFileSync(path, record)
    },
  }
}

/** Three members. The log of b and the database of c were damaged, and have been rebuilt. */
async function repairedCluster(release: Release, dataDir: string, snapshots: Snapshots) {
  const ids = ['a', 'b', 'c']
  const ports = await freePorts(ids.length)
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  const openMember = (id: string) => {
    const settings = { ...settingsOf(join(dataDir, id), snapshots), id, servers, bootstrap: true }
    return release.sqlite.openDatabase({ ...settings, migrations })
  }
  const open = async () => {
    const members = await Promise.all(ids.map(openMember))
    const repairs = () => members.flatMap(({ server }) => server.status().cluster?.repairs ?? [])
    return {
      repairs,
      write: visits(members[0] as Sqlite.Database).write,
      read: async () => [await Promise.all(members.map((db) => visits(db).read())), repairs()],
      close: () => Promise.all(members.map((db) => db.close())),
    }
  }
  if (existsSync(join(dataDir, 'a'))) return open()
  let cluster = await open()
  for (const file of ['b/segment-0000000001.log', 'c/machines/main/1.sqlite']) {
    await cluster.write(7)
    await cluster.read()
    await cluster.close()
    writeFileSync(join(dataDir, file), 'damage', { flag: 'r+' })
    cluster = await open()
    await waitFor('the repair', () => cluster.repairs()[0]?.pending === null)
  }
  await cluster.close()
  return open()
}

async function discovery({ kontiki }: Release, dataDir: string, snapshots: Snapshots) {
  const listen = `127.0.0.1:${(await freePorts(1))[0]}`
  // Releases up to 0.10.0 were recorded with a weak secret. A directory does not depend on it.
  const found = { listen, discover: [listen], size: 1, secret: '5b0e7d91c3a8f4265d17e9b08c4fa362' }
  const values = kontiki.bytesCodec
  const store = await kontiki.openStore({ ...settingsOf(dataDir, snapshots), ...found, values })
  await store.ready()
  return {
    async write(round: number) {
      for (const key of ['a', 'b', `key ${round}`]) await store.put(key, Uint8Array.of(round))
    },
    read: async () => [store.server.status().id, await keysOf(store)],
    close: () => store.close(),
  }
}

/** Starts etcd, or a program with its flags, and calls its gateway. */
async function startEtcd(command: readonly string[], dataDir: string) {
  const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`)
  const program = new Program([
    ...command,
    ...['--name=a', `--data-dir=${dataDir}`, `--initial-cluster=a=${peer}`],
    ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`],
    ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
  ])
  const call = async (method: string, fields: Readonly<Record<string, string>>) => {
    const body = Object.entries(fields).map(([name, value]) => [name, btoa(value)])
    const request = { method: 'POST', body: JSON.stringify(Object.fromEntries(body)) }
    const response = await fetch(`${client}/v3/kv/${method}`, request)
    if (!response.ok) throw new Error(await response.text())
    return (await response.json()) as { kvs?: unknown }
  }
  await waitFor('the gateway', () => call('range', { key: 'a' }))
  return {
    async write(round: number) {
      for (const key of ['a', `key ${round}`]) await call('put', { key, value: `${round}` })
    },
    read: async () => (await call('range', { key: '\0', range_end: '\0' })).kvs,
    close() {
      program.signal('SIGTERM')
      return program.end()
    },
  }
}

/** In an empty directory, it first lets the program `etcd` write the data. */
async function etcdImport({ etcd }: Release, dataDir: string) {
  if (!existsSync(join(dataDir, 'member'))) {
    const real = await startEtcd(['etcd'], dataDir)
    await real.write(7)
    await real.close()
  }
  return startEtcd([process.execPath, etcd], dataDir)
}

export const directoryPrograms = {
  machineAlone,
  machinesBeside,
  database,
  expiringKeys,
  changedExpiries,
  sharedTransactions,
  taskAttempts,
  queuedJobs,
  pausedQueues,
  replacedJobs,
  channelMessages,
  pendingTasks,
  comparedDatabase,
  replayRecords,
  ownStorage,
  migratedMachine,
  transactions,
  largeTransactions,
  lockOfOtherHost,
  repairedCluster,
  discovery,
  etcdImport,
}
