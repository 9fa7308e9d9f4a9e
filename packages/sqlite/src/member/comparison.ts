/**
 * Compares the members' databases. Each checksum is the result of a command, and a server stops if
 * its results differ from the others'. For `compare`, each member also writes its overall checksum
 * into the database, where the caller reads it.
 */
import { createHash } from 'node:crypto'
import { type DiskCalls, type DiskMember, KontikiError, type OperationSettings } from 'kontiki'
import { type CallClock, sleep } from 'kontiki/internal/api/calls/index.js'
import { compareRange, propose, runChecksums } from '../client/database.ts'
import { type Checksum, noTable } from '../engine/checksum.ts'
import { revision2 } from '../engine/features.ts'
import { buildReportId } from '../engine/notes.ts'
import { repeat } from '../engine/runtime.ts'
import { decode, decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { SqlError } from '../sql/errors.ts'
import { memoized } from '../sql/sql-text.ts'
import { type DatabaseFile, queryTimeoutMsMax } from './database-file.ts'
import { keepSettlingDisputes } from './disputes.ts'
import { IndependentCopies } from './independent-copies.ts'
import { findIntactCopies } from './intact-copies.ts'

/** Interval at which the leader makes the servers compare the next range of rows. */
const compareEveryMs = 10_000

type Limits = OperationSettings & { readonly timeoutMs: number }

/** Interval at which a member checks that the database has a record of its build. */
const announceEveryMs = 1000

/** The longest wait for other members to confirm a failure that may be local to this one. */
const failureConfirmationMsMax = 30_000

const firstWaitMs = 500
const pollEveryMs = 50
const noTimeout = { timeoutMs: Number.POSITIVE_INFINITY }

/**
 * Announces a member's SQLite build, and reports its checksums and possibly local failures. On the
 * leader, it also proposes the checksums. Resolves when the first announcement has ended.
 */
export function startComparisons(
  calls: DiskCalls,
  { server }: DiskMember,
  file: DatabaseFile,
): Promise<void> {
  propose(calls, ['version', file.version], noTimeout).catch(() => {})
  findIntactCopies(calls, server, file)
  file.verifyChunks = (chunks) => new IndependentCopies(calls, server, file).approve(chunks)
  file.confirmFailure = async (index, code, signal) => {
    const run = `entry ${index}`
    const reports = (): Map<string, string> => {
      try {
        return file.reports(run)
      } catch (error) {
        // If the table of reports is damaged, continue as if no member had reported.
        if (file.isClosed) throw error
        return new Map()
      }
    }
    // Collect the reports, because the table keeps only the latest ones.
    const codes = reports()
    if (!codes.has(server.id)) {
      propose(calls, ['report', run, server.id, code, '[]'], noTimeout).catch(() => {})
    }
    for (let waitedMs = 0; waitedMs < failureConfirmationMsMax; waitedMs += pollEveryMs) {
      const { voters } = server.status()
      for (const report of reports().set(server.id, code)) codes.set(...report)
      if (2 * voters.filter((id) => codes.get(id) === code).length > voters.length) return
      await sleep(file.runtime, pollEveryMs, signal)
    }
  }
  file.confirmStoredFailures()
  const runs = new Map<string, ReturnType<typeof createHash>>()
  file.onChecksum = ([table], run, result) => {
    // Skip a comparison whose first ranges this member has missed, as after a restart.
    if (run === '' || !(table === '' || table === noTable || runs.has(run))) return
    const hash = memoized(runs, run, () => createHash('sha256')).update(result)
    if ((decode(result) as [Checksum])[0][1] !== null) return
    runs.delete(run)
    const { voters, learners } = server.status()
    const members = JSON.stringify([...voters, ...learners])
    propose(calls, ['report', run, server.id, hash.digest('hex'), members], noTimeout).catch(
      () => {},
    )
  }
  keepComparing(calls, server, file)
  keepSettlingDisputes(calls, server, file)
  return keepAnnouncingBuild(calls, server, file)
}

/** While this member leads, it makes the servers compare one range of rows after the other. */
function keepComparing(calls: DiskCalls, server: DiskMember['server'], file: DatabaseFile): void {
  let startsOver = false
  // Another member can send a checksum at any time. A sole member may end before it needs a helper.
  const prepareUnlessAlone = (): void => {
    if (!file.isClosed && server.status().voters.join() !== server.id) void file.prepareHelper()
  }
  file.runtime.after(0, prepareUnlessAlone, true)
  const stop = repeat(file.runtime, compareEveryMs, async () => {
    await file.prepareHelper()
    // After a repair, the new file has its own timers.
    if (file.isClosed) return stop()
    if (server.status().role !== 'leader') return
    // A checksum entry restarts the open trial. Never do that to a migration, and at most once to
    // another transaction, whose time would otherwise be quadratic.
    const { isExclusive, transactionMs } = file.requests.lock
    if (isExclusive || transactionMs >= compareEveryMs) return
    try {
      await compareRange(calls, startsOver ? [''] : file.comparisonPosition(), '')
      startsOver = false
    } catch (error) {
      // A range that cannot be read or sent must not end the comparison for good.
      startsOver = error instanceof SqlError || (error as KontikiError).code === 'TOO_LARGE'
    }
  })
  server.on('closed', stop)
}

/** Keeps this member's SQLite build recorded in the database. The leader drops former members. */
function keepAnnouncingBuild(
  calls: DiskCalls,
  server: DiskMember['server'],
  file: DatabaseFile,
): Promise<void> {
  const build = file.describeBuild()
  const announce = async (members: readonly string[]): Promise<void> => {
    const report = ['report', buildReportId, server.id, build, JSON.stringify(members)] as const
    await propose(calls, report, noTimeout).catch(() => {})
  }
  const check = async (): Promise<void> => {
    const { voters, learners, role, features, lastApplied, commitIndex } = server.status()
    const members = [...voters, ...learners]
    const isRevised = features?.active?.names.some((name) => name.endsWith(`.${revision2}`))
    if (!isRevised || !members.includes(server.id) || role === 'stopped') return
    // Wait while this copy is far behind, since it may lack this member's last announcement.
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
    findMissingReports(calls, await runChecksums(calls, [table], settings), waitMs, settings, clock)
  // First compare no rows until all members answer: one that gets a snapshot would miss ranges.
  let missing = await compareFrom(noTable, Math.min(firstWaitMs, timeoutMs))
  for (let waitedMs = firstWaitMs; missing.length > 0 && waitedMs < timeoutMs; waitedMs *= 2) {
    missing = await compareFrom(noTable, Math.min(waitedMs, timeoutMs - waitedMs))
  }
  if (missing.length === 0) missing = await compareFrom('', timeoutMs)
  if (missing.length === 0) return
  const reason = 'it is behind or down, or has stopped because it differs'
  throw new KontikiError('TIMEOUT', 'applied', `no checksum of ${missing.join(', ')}: ${reason}`)
}

/** Waits for a comparison's reports, and returns the members without one. Throws if they differ. */
async function findMissingReports(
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
  for (const deadline = clock.now() + waitMs; ; await sleep(clock, pollEveryMs)) {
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
