/** Whether an instance can serve: the wait at its start, and the answer to a probe. */
import { KontikiError } from '../client/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import type { Deadline } from './deadline.ts'

/** The result of `store.health()`. */
export interface Health {
  /** Whether this instance can serve requests. */
  readonly ok: boolean
  /** Why it cannot; null if it can. */
  readonly reason: string | null
}

/** Work that the calls of a state machine wait for, such as the migrations of a database. */
export interface Preparation {
  /** Does the work, unless the state machine waits for other members. Rejects with its error. */
  finish(deadline: Deadline): Promise<void>
  /** Returns why the work has failed for good; null if it has not. */
  problem(): string | null
}

/** The preparations, by the objects in `store.machines`. */
export const preparations: WeakMap<object, Preparation> = new WeakMap()

/** Returns the preparations of the state machines beside a store, with their names. */
export function preparationsOf(store: object): [string, Preparation][] {
  const { machines = {} } = store as { readonly machines?: Record<string, object> }
  return Object.entries(machines).flatMap(([name, calls]) => {
    const preparation = preparations.get(calls)
    return preparation === undefined ? [] : [[name, preparation]]
  })
}

const lookEveryMs = 20

/** Waits until a member has tried the migrations of its program. Rejects if one of them fails. */
export async function migrationsTried(
  server: { status(): ServerStatus },
  deadline: Deadline,
): Promise<void> {
  for (; ; await deadline.pause(lookEveryMs)) {
    const { id, role, features } = server.status()
    const [failed] = features?.failedMigrations ?? []
    if (failed) throw new KontikiError('MIGRATION_FAILED', 'notApplied', failed.problem)
    if (features?.failedMigrations !== null) return
    if (role === 'stopped')
      throw new KontikiError('CLOSED', 'notApplied', `server ${id} was closed`)
    if (deadline.isOver) throw deadline.error(`server ${id} has not tried its migrations yet`)
  }
}

/** Calls wait during an election, so a leader counts as missing only after at least this time. */
const electionMs = 2000

/** Returns why a member cannot serve; null if it can. */
export function whyUnhealthy(status: ServerStatus): string | null {
  const { id, role, part, cluster, leaderContactMs, electionTimeoutMs } = status
  if (role === 'stopped') return `server ${id} has stopped`
  if (role === 'leader') return null
  if (cluster?.waiting) return cluster.waiting
  if (cluster?.repairs?.pending) return `server ${id} is being repaired: ${cluster.repairs.pending}`
  if (part === 'joining' || part === 'removed') return `server ${id} is not a member`
  // Other calls go to the leader, but the queries of a database wait for this member's copy.
  const { disk, machine } = status
  if (machine.onDisk === true && (disk !== 'well' || machine.copying === 'receiving')) {
    const why = { full: 'its disk is full', silent: 'its disk hangs', well: 'it receives a copy' }
    return `the files of server ${id} are out of date: ${why[disk]}`
  }
  if ((leaderContactMs ?? Infinity) <= Math.max(electionMs, 2 * electionTimeoutMs[1])) return null
  const voters = status.voters.join(', ')
  return `server ${id} has no leader: a majority of ${voters} must run and reach each other`
}
