/**
 * How members compare their databases. A checksum is the result of a command, so the servers' own
 * comparison of results stops one that differs. For `compare`, each member also writes its checksum
 * of all parts into the database, where the caller finds it.
 */
import { createHash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { type DiskCalls, type DiskMember, KontikiError } from 'kontiki'
import type { Checksum, Position } from './checksum.ts'
import { comparePart, propose } from './database.ts'
import type { DatabaseFile } from './database-file.ts'
import { SqlError } from './errors.ts'
import { remembered } from './sql-text.ts'
import { decode, decodeResponse, encode, type PackedTable } from './values.ts'

/** Interval at which the leader lets the servers compare the next part of the content. */
const compareEveryMs = 10_000

const lookEveryMs = 50
const endless = { timeoutMs: Number.POSITIVE_INFINITY }

/** Announces a member's SQLite, and reports its checksums. As the leader, it asks for them. */
export function keepComparing(calls: DiskCalls, { server }: DiskMember, file: DatabaseFile): void {
  propose(calls, ['version', file.version], endless).catch(() => {})
  const runs = new Map<string, ReturnType<typeof createHash>>()
  file.onChecksum = ([table], run, result) => {
    // A member that has started during a run has not seen all of its parts.
    if (run === '' || (table !== '' && !runs.has(run))) return
    const hash = remembered(runs, run, () => createHash('sha256')).update(result)
    if ((decode(result) as [Checksum])[0][1] !== null) return
    runs.delete(run)
    const { voters, learners } = server.status()
    const members = JSON.stringify([...voters, ...learners])
    propose(calls, ['report', run, server.id, hash.digest('hex'), members], endless).catch(() => {})
  }
  let position: Position = ['']
  const timer = setInterval(async () => {
    if (server.status().role !== 'leader') return
    position = (await comparePart(calls, position, '').catch(() => position)) ?? ['']
  }, compareEveryMs).unref()
  server.on('closed', () => clearInterval(timer))
}

/** Resolves when all members have reported the same checksum of a run. */
export async function agreement(
  calls: DiskCalls,
  run: string,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<void> {
  const sql = `SELECT json_group_array(member), members FROM _kontiki_reports
    WHERE run = ? GROUP BY sum`
  const query = encode([sql, [run], false, Math.ceil(Math.min(timeoutMs, 2 ** 31))])
  const namesOf = (json: unknown): string[] => JSON.parse(String(json)).sort()
  for (const deadline = performance.now() + timeoutMs; ; await delay(lookEveryMs)) {
    const answer = await calls.query(query, { timeoutMs, ...(signal && { signal }) })
    const [, rows] = decodeResponse(answer) as PackedTable
    const groups = rows.map(([names]) => namesOf(names))
    const missing = namesOf(rows[0]?.[1] ?? '["any member"]').filter((id) => {
      return !groups.flat().includes(id)
    })
    if (groups.length === 1 && missing.length === 0) return
    const isLate = performance.now() > deadline
    if (groups.length > 1 && (missing.length === 0 || isLate)) {
      const contents = groups.map((ids) => ids.join(', ')).sort()
      throw new SqlError(
        'DIVERGED',
        `these members have different contents: ${contents.join('; ')}`,
      )
    }
    if (!isLate) continue
    const reason = 'it is behind or down, or has stopped because it differs'
    throw new KontikiError('TIMEOUT', 'applied', `no checksum of ${missing.join(', ')}: ${reason}`)
  }
}
