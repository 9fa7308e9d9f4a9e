/**
 * A member syncs its database before it gives up another copy of the data. Killing a process cannot
 * show a missing sync, because the kernel keeps the written pages. So these tests check the order
 * of the system calls of a real member and its helper processes.
 */
import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { openAdmin } from 'kontiki'
import { beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { type Call, readTrace, requireStrace, withTrace } from './system-calls.ts'

beforeAll(async () => void (await provideDriver()), 900_000)
beforeEach(requireStrace)

const kontiki = join(import.meta.dirname, '../../../../bin/kontiki.js')
const timeoutMs = 60_000
const segmentBytes = 16 * 1024
const segmentPattern = /segment-\d+\.log$/

/** A cluster of one member, which runs under strace. */
class TracedMember {
  /** The trace has the paths of descriptors without symbolic links. */
  readonly folder = realpathSync(newFolder())
  readonly dataDir = join(this.folder, 'data')
  readonly #tracePath = join(this.folder, 'trace')
  #address = ''
  #program!: Program

  /** Returns the path of the database. Each import or restore raises its number, from 1. */
  databasePath(number: number): string {
    return join(this.dataDir, `machines/main/${number}.sqlite`)
  }

  async start(): Promise<void> {
    const [port] = await freePorts(1)
    this.#address = `127.0.0.1:${port}`
    const place = { id: 'a', servers: { a: this.#address }, dataDir: this.dataDir, bootstrap: true }
    // Without trailing entries, each snapshot removes all segments that it covers.
    const settings = { ...place, segmentBytes, raft: { trailingEntriesMax: 0 }, timeoutMs }
    const program = join(import.meta.dirname, 'traced-member.mjs')
    const command = [process.execPath, program, JSON.stringify(settings)]
    // Killing strace alone would leave the member running.
    this.#program = new Program(withTrace(this.#tracePath, command), { hasGroup: true })
    onTestFinished(async () => void (await this.#program.kill()))
  }

  async ask(method: 'run' | 'get' | 'import' | 'backup', argument: string): Promise<unknown> {
    this.#program.stdout = ''
    this.#program.type(JSON.stringify([method, argument]))
    const [line] = await this.#program.shows(/^.*\n/)
    return JSON.parse(line)
  }

  /** Fills some segments with rows of the table `t`, and lets a snapshot remove such a segment. */
  async writeAndCompact(): Promise<void> {
    const segments = readdirSync(this.dataDir).filter((name) => segmentPattern.test(name))
    const newest = join(this.dataDir, segments.sort().at(-1) ?? '')
    for (let i = 0; i < 4; i++) {
      await this.ask('run', `INSERT INTO t VALUES ('${'x'.repeat(segmentBytes)}')`)
    }
    const admin = openAdmin({ servers: this.#address })
    onTestFinished(() => admin.close())
    await waitFor(`the removal of ${newest}`, async () => {
      await admin.takeSnapshot(this.#address)
      return !existsSync(newest)
    })
  }

  /** Closes the member, and returns its system calls. */
  async close(): Promise<Call[]> {
    this.#program.child.stdin?.end()
    const { status, stderr } = await this.#program.end()
    expect(status, stderr).toBe(0)
    return readTrace(this.#tracePath)
  }
}

/** Returns the calls of one kind. Fails if there is none, so that no check passes without calls. */
function select(calls: readonly Call[], kind: Call['kind'], path: string | RegExp) {
  const matches = (call: Call): boolean =>
    typeof path === 'string' ? call.path === path : path.test(call.path)
  const found = calls.filter((call) => call.kind === kind && matches(call))
  expect(found.length, `the number of calls that ${kind} ${path}`).toBeGreaterThan(0)
  return found as [Call, ...Call[]]
}

function last(calls: readonly [Call, ...Call[]]): Call {
  return calls.at(-1) as Call
}

function before(calls: readonly Call[], limit: Call): Call[] {
  return calls.filter((call) => call.end < limit.start)
}

function after(calls: readonly Call[], limit: Call): Call[] {
  return calls.filter((call) => call.start > limit.end)
}

/** Expects a sync that began after `change` had returned, and returned before `use` began. */
function expectSync(calls: readonly Call[], path: string, change: Call, use: Call): void {
  const between = before(after(calls, change), use)
  const isSynced = between.some((call) => call.kind === 'sync' && call.path === path)
  const textOf = (call: Call) => `${call.kind} ${basename(call.path)} (line ${call.start})`
  expect(isSynced, `a sync of ${path} between ${textOf(change)} and ${textOf(use)}`).toBe(true)
}

/** Checks that a file was durable when it got the name `path`, and returns that rename. */
function checkRename(calls: readonly Call[], path: string): Call {
  const [rename] = select(calls, 'rename', path)
  const { oldPath = '' } = rename
  expectSync(calls, oldPath, last(select(calls, 'write', oldPath)), rename)
  return rename
}

/**
 * Checks that a file that SQLite has changed was synced after its last commit, which removes the
 * journal. The syncs within that commit do not suffice on macOS: they lack `PRAGMA fullfsync`.
 */
function checkSyncAfterCommit(calls: readonly Call[], rename: Call): void {
  const { oldPath = '' } = rename
  expectSync(calls, oldPath, last(select(calls, 'remove', `${oldPath}-journal`)), rename)
}

/** Checks that the new database and its name were durable before the old one was removed. */
function checkReplacement(calls: readonly Call[], member: TracedMember): Call {
  const path = member.databasePath(2)
  const rename = checkRename(calls, path)
  const [removal] = select(calls, 'remove', member.databasePath(1))
  expectSync(calls, dirname(path), rename, removal)
  return rename
}

interface Compaction {
  /** The creation of the snapshot's file. The snapshot covers all earlier commits. */
  readonly begun: Call
  /** The rename of that file. From then on, a restart does not apply the covered entries again. */
  readonly published: Call
}

/** Returns the last snapshot before each removal of a segment. */
function compactionsOf(calls: readonly Call[]): Compaction[] {
  const snapshots = select(calls, 'remove', segmentPattern).map((removal) =>
    last(select(before(calls, removal), 'rename', /snapshot-\d+\.snap$/)),
  )
  return [...new Set(snapshots)].map((published) => {
    const begun = last(select(before(calls, published), 'create', published.oldPath ?? ''))
    return { begun, published }
  })
}

/** Checks that the database at `path` was durable before the log lost the entries of its rows. */
function checkCompaction(calls: readonly Call[], path: string, compaction: Compaction): void {
  const { begun, published } = compaction
  const wal = `${path}-wal`
  expectSync(calls, wal, last(select(before(calls, begun), 'write', wal)), published)
  // A synced file is still lost if its name is not durable, or the name of a folder above it.
  for (const name of [wal, path, dirname(path), dirname(dirname(path))]) {
    const namings = calls.filter(({ kind }) => kind === 'create' || kind === 'rename')
    const naming = namings.find((call) => call.path === name)
    expect(naming, `the creation of ${name}`).toBeDefined()
    expectSync(calls, dirname(name), naming as Call, published)
  }
}

/**
 * Checks that the pages of each checkpoint were durable before the write-ahead log lost them. That
 * log is overwritten from its start after a complete checkpoint, and removed at the close.
 */
function checkCheckpoints(calls: readonly Call[], path: string): void {
  const wal = `${path}-wal`
  // The first such write only creates the log.
  const restarts = select(calls, 'write', wal)
    .filter(({ offset }) => offset === 0)
    .slice(1)
  expect(restarts.length, 'the number of restarts of the write-ahead log').toBeGreaterThan(0)
  for (const loss of [...restarts, ...select(calls, 'remove', wal)]) {
    expectSync(calls, path, last(select(before(calls, loss), 'write', path)), loss)
  }
}

test('commits are durable before their entries are removed, even beside a reader', async () => {
  const member = new TracedMember()
  const path = member.databasePath(1)
  await member.start()
  await member.ask('run', 'CREATE TABLE t (x)')
  await member.writeAndCompact()
  await member.writeAndCompact()
  // Like a long query, this reader keeps later commits out of the file. The next checkpoint still
  // copies earlier commits, and syncs for that. The one after it does nothing.
  const reader = openDriver(path)
  try {
    reader.exec('BEGIN; SELECT count(*) FROM t')
    await member.writeAndCompact()
    await member.writeAndCompact()
  } finally {
    reader.close()
  }
  const calls = await member.close()

  const compactions = compactionsOf(calls)
  for (const compaction of compactions) checkCompaction(calls, path, compaction)
  checkCheckpoints(calls, path)
  const copiedPages = select(calls, 'write', path)
  const hadCheckpoint = compactions.map(
    ({ begun, published }) => before(after(copiedPages, begun), published).length > 0,
  )
  expect(hadCheckpoint).toContain(true)
  expect(hadCheckpoint).toContain(false)
})

test('an imported file and a plain backup are durable before they are used', async () => {
  const member = new TracedMember()
  const source = join(member.folder, 'source.sqlite')
  const file = openDriver(source)
  file.exec('CREATE TABLE t (x); INSERT INTO t VALUES (1)')
  file.close()
  const backup = join(member.folder, 'backup.sqlite')
  await member.start()
  await member.ask('import', source)
  await member.writeAndCompact()
  await member.ask('backup', backup)
  const calls = await member.close()

  const imported = checkReplacement(calls, member)
  checkSyncAfterCommit(calls, imported)
  for (const compaction of compactionsOf(calls)) {
    checkCompaction(calls, member.databasePath(2), compaction)
  }
  checkCheckpoints(calls, member.databasePath(2))

  const backedUp = checkRename(calls, backup)
  checkSyncAfterCommit(calls, backedUp)
  // The last output reports that `db.backup` has resolved.
  expectSync(calls, dirname(backup), backedUp, last(select(calls, 'print', /./)))
})

/** Writes the backup of a cluster whose table `t` has 40 rows, and 20 MB in all. */
async function writeClusterBackup(path: string): Promise<void> {
  const dataDir = newFolder()
  const table = `CREATE TABLE t (x);
    WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 40)
    INSERT INTO t SELECT zeroblob(500000) FROM n`
  const db = await openDatabase({ dataDir, migrations: [table], timeoutMs })
  onTestFinished(() => db.close())
  await db.ready()
  const admin = openAdmin({ dataDir })
  onTestFinished(() => admin.close())
  await writeFile(path, admin.backup())
}

test('a restored file is durable before it replaces the database', async () => {
  const member = new TracedMember()
  const backup = join(member.folder, 'cluster.backup')
  await writeClusterBackup(backup)
  // The command only stores a snapshot. The member restores that like a snapshot from a leader.
  const command = [process.execPath, kontiki, 'restore', backup]
  const restore = await new Program([...command, '--id', 'a', '--data-dir', member.dataDir]).end()
  expect(restore.status, restore.stderr).toBe(0)
  await member.start()
  expect(await member.ask('get', 'SELECT count(*) AS count FROM t')).toEqual({ count: 40 })
  const calls = await member.close()

  const { oldPath = '' } = checkReplacement(calls, member)
  // A file of this size is also synced on the way, since one huge sync would delay the Raft log.
  const writes = select(calls, 'write', oldPath)
  expectSync(calls, oldPath, writes[0], last(writes))
})
