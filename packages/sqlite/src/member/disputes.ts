/**
 * Lets the leader decide whether the members' rows are in dispute. Different results alone do not
 * show that, because a procedure can return a value that it does not store. So the leader compares
 * all rows, and writes its verdict into the log. See `engine/dispute.ts` for the effect.
 */
import type { DiskCalls, DiskMember } from 'kontiki'
import { sleep } from 'kontiki/internal/api/calls/index.js'
import { compareRange, propose } from '../client/database.ts'
import type { Position } from '../engine/checksum.ts'
import { disputeReportId, uncompared } from '../engine/dispute.ts'
import { repeat } from '../engine/runtime.ts'
import type { DatabaseFile } from './database-file.ts'

type Server = DiskMember['server']

const checkEveryMs = 10_000
const pollEveryMs = 100

/** A member gets this long for its report, in addition to the time that the leader has needed. */
const reportWaitMs = 5000

/** While the database serves calls, a pause is this many times as long as its comparison. */
const pauseFactor = 50

/** The comparison after an upgrade is not urgent, so it also pauses after each range. */
const rangePause = { factor: 9, msMax: 1000 }

export function keepSettlingDisputes(calls: DiskCalls, server: Server, file: DatabaseFile): void {
  const { runtime } = file
  // A pause ends early if the stored dispute changes, as under another leader.
  let pause = { known: '', until: Number.NEGATIVE_INFINITY }
  const settle = async (): Promise<void> => {
    const { role, resultsDiffer } = server.status()
    const known = role === 'leader' ? file.dispute() : null
    if (known === null || (known === '' && !resultsDiffer)) return
    const startedAt = runtime.now()
    if (known === pause.known && startedAt < pause.until) return
    // A range that cannot be read fails each time, so a failure gets its pause too.
    const found = await findDispute(calls, server, file, known !== uncompared).catch(() => null)
    const isNew = found !== null && found !== known && (found === '' || known !== uncompared)
    if (isNew) await propose(calls, ['report', disputeReportId, server.id, found, '[]'])
    else if (known === '' || known === uncompared)
      pause = { known, until: runtime.now() + pauseFactor * (runtime.now() - startedAt) }
  }
  let isRunning = false
  const ended = (): void => {
    isRunning = false
  }
  const stop = repeat(runtime, checkEveryMs, () => {
    if (file.isClosed) return stop()
    if (isRunning) return
    isRunning = true
    settle().then(ended, ended)
  })
  server.on('closed', stop)
}

/** Returns the sides of a dispute, or '' if a majority agrees. Null if a voter does not report. */
async function findDispute(
  calls: DiskCalls,
  server: Server,
  file: DatabaseFile,
  isUrgent: boolean,
): Promise<string | null> {
  if (server.status().voters.join() === server.id) return ''
  const { runtime } = file
  const [run, startedAt] = [runtime.newId(), runtime.now()]
  for (let at: Position | null = ['']; at !== null; ) {
    // A checksum entry would restart the open trial of a migration or a long transaction.
    const { lock } = file.requests
    while (!file.isClosed && (lock.isExclusive || lock.transactionMs >= reportWaitMs))
      await sleep(runtime, pollEveryMs)
    const proposedAt = runtime.now()
    at = await compareRange(calls, at, run)
    const pauseMs = Math.min(rangePause.factor * (runtime.now() - proposedAt), rangePause.msMax)
    if (!isUrgent) await sleep(runtime, pauseMs)
  }
  const deadline = 2 * runtime.now() - startedAt + reportWaitMs
  for (; runtime.now() < deadline; await sleep(runtime, pollEveryMs)) {
    const { voters } = server.status()
    const sums = file.reports(run)
    const reported = voters.filter((id) => sums.has(id)).sort()
    const sides = reported.map((id) => reported.filter((peer) => sums.get(peer) === sums.get(id)))
    if (sides.some((side) => 2 * side.length > voters.length)) return ''
    if (reported.length === voters.length)
      return [...new Set(sides.map((side) => side.join(', ')))].join(' against ')
  }
  return null
}
