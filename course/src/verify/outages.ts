/**
 * Stops and restarts servers as planned while the clients send. At most a minority is down at once.
 * A server counts as down until it is up again, however long that takes.
 */
import { sleepUnlessAborted } from '@kontiki/testing/internal/process/index.js'
import { minorityOf, type Outage } from './plan.ts'

/** A server that can be taken down. Each call resolves when the action is complete. */
export interface OutageServer {
  readonly id: string
  suspend(): Promise<void>
  resume(): Promise<void>
  kill(): Promise<void>
  start(): Promise<void>
}

export interface OutageTarget {
  readonly servers: readonly OutageServer[]
  /** Returns the servers that are running and not suspended. */
  active(): readonly OutageServer[]
  leader(): OutageServer | null
  /** Writes a line to the journal. */
  note(text: string): void
  /** Reports a problem. */
  report(problem: string): void
}

export interface OutageCounts {
  readonly suspensions: number
  readonly kills: number
}

interface OutageSignals {
  /**
   * Aborted when the clients have sent all commands. There are no more outages, and all servers
   * restart.
   */
  readonly over: AbortSignal
  /** Aborted by the user. The function ends at once and restarts no server. */
  readonly interrupted: AbortSignal
}

/** Runs the outages. Resolves after one of the signals, when the resulting actions are complete. */
export async function runOutages(
  outages: Iterable<Outage>,
  target: OutageTarget,
  signals: OutageSignals,
): Promise<OutageCounts> {
  const over = AbortSignal.any([signals.over, signals.interrupted])
  const downMax = minorityOf(target.servers.length)
  const down = new Map<OutageServer, Promise<void>>()
  const counts = { suspend: 0, kill: 0 }
  for (const outage of outages) {
    await sleepUnlessAborted(over, outage.afterMs)
    while (!over.aborted && down.size >= downMax) await sleepUnlessAborted(over, 10)
    if (over.aborted) break
    const victim = victimOf(outage, target, down)
    if (victim === null) continue
    counts[outage.kind] += 1
    down.set(
      victim,
      holdDown(outage, victim, target, { ...signals, over }).then(
        () => {
          down.delete(victim)
        },
        // The server stays down and counts as down. The run continues without it, and fails.
        (error) => target.report(error instanceof Error ? error.message : String(error)),
      ),
    )
  }
  await Promise.all(down.values())
  return { suspensions: counts.suspend, kills: counts.kill }
}

/** Returns the planned victim, or the next server after it that is up. */
function victimOf(
  { victim }: Outage,
  target: OutageTarget,
  down: ReadonlyMap<OutageServer, unknown>,
): OutageServer | null {
  const leader = target.leader() ?? target.servers[0]
  const wanted = victim === 'leader' ? leader : target.servers[victim]
  const candidates = target.active().filter((server) => !down.has(server))
  const later = target.servers.slice(wanted === undefined ? 0 : target.servers.indexOf(wanted))
  return later.find((server) => candidates.includes(server)) ?? candidates[0] ?? null
}

async function holdDown(
  { kind, downMs }: Outage,
  victim: OutageServer,
  target: OutageTarget,
  { over, interrupted }: OutageSignals,
): Promise<void> {
  target.note(`${kind} ${victim.id}`)
  await (kind === 'kill' ? victim.kill() : victim.suspend())
  await sleepUnlessAborted(over, downMs)
  if (interrupted.aborted) return
  await (kind === 'kill' ? victim.start() : victim.resume())
}
