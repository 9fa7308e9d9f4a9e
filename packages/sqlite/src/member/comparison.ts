/**
 * How members compare their databases. A checksum is the result of a command, so the servers' own
 * comparison of results stops one that differs. For `compare`, each member also writes its checksum
 * of all parts into the database, where the caller finds it.
 */
import { createHash } from 'node:crypto'
import { type DiskCalls, type DiskMember, KontikiError, type OperationSettings } from 'kontiki'
import { type CallClock, sleep } from 'kontiki/internal/library'
import { comparePart, propose, runChecksums } from '../client/database.ts'
import { type Checksum, noTable, type Position } from '../engine/checksum.ts'
import { SqlError } from '../engine/errors.ts'
import { revision2 } from '../engine/features.ts'
import { buildRun } from '../engine/notes.ts'
import { repeat } from '../engine/runtime.ts'
import { remembered } from '../engine/sql-text.ts'
import { decode, decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { type DatabaseFile, queryTimeoutMsMax } from './database-file.ts'
import { IndependentCopies } from './independent-copies.ts'
import { findIntactCopies } from './intact-copies.ts'

/** Interval at which the leader lets the servers compare the next part of the content. */
const compareEveryMs = 10_000

type Limits = OperationSettings & { readonly timeoutMs: number }

/** Interval at which a member checks that the database has a record of its build. */
const announceEveryMs = 1000

/** Within this time, the comparison of results stops a member that alone has a failure. */
const failureConfirmationMsMax = 30_000

const firstWaitMs = 500
const lookEveryMs = 50
const endless = { timeoutMs: Number.POSITIVE_INFINITY }

/**
 * Announces a member's SQLite, and reports its checksums and doubtful failures. As the leader, it
 * asks for the checksums. Resolves when the first announcement has ended.
 */
export function keepComparing(
  calls: DiskCalls,
  { server }: DiskMember,
  file: DatabaseFile,
): Promise<void> {
  propose(calls, ['version', file.version], endless).catch(() => {})
  findIntactCopies(calls, server, file)
  file.confirmed = (chunks) => new IndependentCopies(calls, server, file).approve(chunks)
  file.confirmFailure = async (index, code) => {
    const run = `entry ${index}`
    if (!file.reports(run).has(server.id)) {
      propose(calls, ['report', run, server.id, code, '[]'], endless).catch(() => {})
    }
    for (let waitedMs = 0; waitedMs < failureConfirmationMsMax; waitedMs += lookEveryMs) {
      const { voters } = server.status()
      const codes = file.reports(run).set(server.id, code)
      if (2 * voters.filter((id) => codes.get(id) === code).length > voters.length) return
      await sleep(file.runtime, lookEveryMs)
    }
  }
  file.confirmStoredFailures()
  const runs = new Map<string, ReturnType<typeof createHash>>()
  file.onChecksum = ([table], run, result) => {
    // A member that has started during a run has not seen all of its parts.
    if (run === '' || !(table === '' || table === noTable || runs.has(run))) return
    const hash = remembered(runs, run, () => createHash('sha256')).update(result)
    if ((decode(result) as [Checksum])[0][1] !== null) return
    runs.delete(run)
    const { voters, learners } = server.status()
    const members = JSON.stringify([...voters, ...learners])
    propose(calls, ['report', run, server.id, hash.digest('hex'), members], endless).catch(() => {})
  }
  let position: Position = ['']
  const stop = repeat(file.runtime, compareEveryMs, async () => {
    // After a repair, the new file has its own timers.
    if (file.isClosed) return stop()
    // The entry would make a migration begin its trial again.
    if (server.status().role !== 'leader' || file.requests.hasExclusiveLock) return
    position = (await comparePart(calls, position, '').catch(() => position)) ?? ['']
  })
  server.on('closed', stop)
  return keepAnnouncing(calls, server, file)
}

/** Keeps this member's build in the database. The leader also drops those of former members. */
function keepAnnouncing(
  calls: DiskCalls,
  server: DiskMember['server'],
  file: DatabaseFile,
): Promise<void> {
  const build = file.describeBuild()
  const announce = async (members: readonly string[]): Promise<void> => {
    const report = ['report', buildRun, server.id, build, JSON.stringify(members)] as const
    await propose(calls, report, endless).catch(() => {})
  }
  const check = async (): Promise<void> => {
    const { voters, learners, role, features, lastApplied, commitIndex } = server.status()
    const members = [...voters, ...learners]
    const isRevised = features?.active?.names.some((name) => name.endsWith(`.${revision2}`))
    if (!isRevised || !members.includes(server.id) || role === 'stopped') return
    // A copy that is far behind does not show the last announcement yet.
    if (commitIndex - lastApplied > 1000) return
    const builds = file.builds()
    if (role === 'leader' && [...builds.keys()].some((id) => !members.includes(id))) {
      await announce(members)
    } else if (builds.get(server.id) !== build) await announce([])
  }
  let isRunning = true
  const ended = (): void => {
    isRunning = false
  }
  const first = announce([]).then(ended)
  const stop = repeat(file.runtime, announceEveryMs, () => {
    if (file.isClosed) return stop()
    if (isRunning) return
    isRunning = true
    check().then(ended, ended)
  })
  server.on('closed', stop)
  return first
}

/** Resolves if all members have the same content. */
export async function compareMembers(
  calls: DiskCalls,
  settings: Limits,
  clock: CallClock,
): Promise<void> {
  const { timeoutMs } = settings
  const compareFrom = async (table: string, waitMs: number): Promise<string[]> =>
    missingOf(calls, await runChecksums(calls, [table], settings), waitMs, settings, clock)
  // A member that is far behind gets a snapshot, and skips entries. So empty runs find it first.
  let missing = await compareFrom(noTable, Math.min(firstWaitMs, timeoutMs))
  for (let waitedMs = firstWaitMs; missing.length > 0 && waitedMs < timeoutMs; waitedMs *= 2) {
    missing = await compareFrom(noTable, Math.min(waitedMs, timeoutMs - waitedMs))
  }
  if (missing.length === 0) missing = await compareFrom('', timeoutMs)
  if (missing.length === 0) return
  const reason = 'it is behind or down, or has stopped because it differs'
  throw new KontikiError('TIMEOUT', 'applied', `no checksum of ${missing.join(', ')}: ${reason}`)
}

/** Waits for the reports of a run, and returns the members without one. Throws if they differ. */
async function missingOf(
  calls: DiskCalls,
  run: string,
  waitMs: number,
  settings: Limits,
  clock: CallClock,
): Promise<string[]> {
  const sql = `SELECT json_group_array(member), members FROM _kontiki_reports
    WHERE run = ? GROUP BY sum`
  const query = encode([sql, [run], false, queryTimeoutMsMax])
  const namesOf = (json: unknown): string[] => JSON.parse(String(json)).sort()
  for (const deadline = clock.now() + waitMs; ; await sleep(clock, lookEveryMs)) {
    const [, rows] = decodeResponse(await calls.query(query, settings)) as PackedTable
    const groups = rows.map(([names]) => namesOf(names))
    const members = namesOf(rows[0]?.[1] ?? '["any member"]')
    const missing = members.filter((id) => !groups.flat().includes(id))
    if (missing.length > 0 && clock.now() < deadline) continue
    if (groups.length <= 1) return missing
    const contents = groups.map((ids) => ids.join(', ')).sort()
    throw new SqlError('DIVERGED', `these members have different contents: ${contents.join('; ')}`)
  }
}
