/**
 * The servers of a verification run, with a journal of the run and a list of its problems, and the
 * wait for their agreement.
 */
import { readFile } from 'node:fs/promises'
import { sleep } from '@kontiki/server/internal/cli/signals.js'
import type { FolderRun } from '@kontiki/testing/internal/torture/index.js'
import type { ServerAddress } from 'kontiki/internal/base/server-address.js'
import { fieldsOf, readRoleChange, ServerCluster } from '../programs/child-server.ts'
import type { LogText } from './comparison.ts'

/** Diagnostics that a correct server never prints, even if other servers crash. */
const alarming = /contradicts Raft|has lost entries|a bug in kontiki/

export class VerifiedCluster extends ServerCluster {
  /** All problems so far. */
  readonly problems: string[] = []
  readonly note: FolderRun['note']
  /** Called with the number of leaders when a server has become leader, or is no longer leader. */
  onLeaderChange: (leaders: number) => void = () => {}
  /** A paused leader stays in this set beside its successor, and may still accept commands. */
  readonly #leaders = new Set<string>()

  constructor({ folder, note }: FolderRun, addresses: readonly ServerAddress[]) {
    super(folder, addresses, {
      said: ({ id }, line) => {
        note(`${id}: ${line}`)
        this.#followRole(id, line)
        if (alarming.test(line)) this.problems.push(`${id}: ${line}`)
      },
      died: ({ id }, how) => this.report(`${id} ended unexpectedly ${how}`),
    })
    this.note = note
  }

  report(problem: string): void {
    this.problems.push(problem)
    this.note(problem)
  }

  /** Returns the number of complete lines in each log file. */
  lineCounts(): number[] {
    return this.servers.map(({ tail }) => {
      tail.read()
      return tail.lines
    })
  }

  /** Reads the log files. A missing file counts as empty. */
  logFiles(): Promise<LogText[]> {
    return Promise.all(
      this.servers.map(async ({ id, logPath }) => ({
        server: id,
        text: await readFile(logPath, 'utf8').catch(() => ''),
      })),
    )
  }

  #followRole(id: string, line: string): void {
    const change = readRoleChange(line)
    if (change === null) return
    const wasLeader = this.#leaders.delete(id)
    if (change.role === 'leader') this.#leaders.add(id)
    if (wasLeader || change.role === 'leader') this.onLeaderChange(this.#leaders.size)
  }
}

/** Time without new lines. An election and its first commit take less. */
const quietMs = 1000

const lookEveryMs = 50

/**
 * Waits until the log files have the same length and no longer grow, and the servers report one
 * leader and the same commit index. Resolves to false if that does not happen in time.
 */
export async function awaitAgreement(
  cluster: VerifiedCluster,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const deadline = performance.now() + timeoutMs
  let last = ''
  let changedAt = performance.now()
  while (performance.now() < deadline) {
    // A server that ended by itself will not come back.
    if (cluster.active().length < cluster.servers.length) return false
    const counts = cluster.lineCounts()
    const now = performance.now()
    if (counts.join() !== last) {
      last = counts.join()
      changedAt = now
    }
    const isLevel = counts.every((count) => count === counts[0])
    if (isLevel && now - changedAt >= quietMs) {
      if (agree(await Promise.all(cluster.servers.map((server) => server.print())))) return true
    }
    await sleep(lookEveryMs, signal)
  }
  return false
}

/**
 * Returns whether the answers to `print` show one leader, only followers otherwise, and the same
 * commitIndex everywhere.
 */
export function agree(prints: readonly (readonly string[])[]): boolean {
  const fields = prints.map(fieldsOf)
  const leaders = fields.filter((field) => field.get('state') === 'leader')
  const followers = fields.filter((field) => field.get('state') === 'follower')
  const commitIndexes = new Set(fields.map((field) => field.get('commitIndex')))
  const isApplied = fields.every((field) => field.get('lastApplied') === field.get('commitIndex'))
  return (
    leaders.length === 1 &&
    followers.length === fields.length - 1 &&
    commitIndexes.size === 1 &&
    isApplied
  )
}
