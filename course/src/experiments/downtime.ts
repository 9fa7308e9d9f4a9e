/**
 * Measures how long a cluster is without a leader (§9.3). The leader is crashed at a random moment
 * between two heartbeats, and the time runs until every other server has received a message from
 * the new leader. As in the dissertation, the setup makes elections hard: the last heartbeat
 * reaches all servers at about the same time, and two of them lack an entry and cannot be elected.
 */
import { oneWay } from '@kontiki/testing/internal/sim/index.js'
import { assert, broken } from 'kontiki/internal/base/assert.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { Lab, type LabHooks, type LabOptions, type LabServer } from './lab.ts'
import { type Chart, cumulative, type Statistics, statisticsOf } from './report.ts'

export interface Downtime {
  /** Time from the crash to the new leader, or `capMs` if there was none by then. */
  readonly ms: Milliseconds
  readonly isOver: boolean
  /** Number of elections without a winner. */
  readonly electionsLost: number
  readonly messages: number
}

interface DowntimeOptions {
  readonly lab: LabOptions
  readonly heartbeatIntervalMs: Milliseconds
  /** Selects the other servers whose logs are left shorter. */
  readonly short: (others: readonly LabServer[], random: Random) => readonly LabServer[]
  readonly capMs: Milliseconds
  /** Selects the servers that crash together with the leader. */
  readonly alsoCrash: (others: readonly LabServer[]) => readonly LabServer[]
  readonly hooks?: LabHooks
}

/** Time limit for a cluster to elect its first leader, in election timeouts. */
const settleTimeouts = 1000

/** Number of clusters to try, because some rarely keep a leader long enough to crash it. */
const attemptsMax = 1000

/** Measures one downtime. Clusters that lose their leader before it can be crashed are skipped. */
export function measureDowntime(seed: string, options: DowntimeOptions): Downtime {
  for (let attempt = 1; attempt <= attemptsMax; attempt++) {
    const downtime = tryDowntime(`${seed}/${attempt}`, options)
    if (downtime !== null) return downtime
  }
  return broken(`no leader lasted long enough to be crashed, in ${attemptsMax} clusters`)
}

function tryDowntime(seed: string, options: DowntimeOptions): Downtime | null {
  const { heartbeatIntervalMs, capMs, alsoCrash } = options
  const terms = new Set<number>()
  const lab: Lab = new Lab(seed, options.lab, {
    ...options.hooks,
    noticed: (server, notice) => {
      if (notice.kind === 'roleChanged' && notice.role === 'candidate') terms.add(notice.term)
      options.hooks?.noticed?.(server, notice)
    },
  })
  lab.start(2 * heartbeatIntervalMs)
  const leader = settle(lab, settleTimeouts * heartbeatIntervalMs)
  if (leader === null) return null
  const others = lab.servers.filter((server) => server !== leader)
  const short = options.short(others, lab.random)
  if (!shorten(lab, leader, short, heartbeatIntervalMs)) return null

  lab.runUntil(lab.now + lab.random.between(0, heartbeatIntervalMs))
  if (leader.role !== 'leader') return null
  const crashedAt = lab.now
  const messagesBefore = lab.messages
  for (const server of [leader, ...alsoCrash(others)]) server.crash()
  terms.clear()
  const isOver = lab.runUntil(crashedAt + capMs, () => haveSuccessor(lab, leader))
  return {
    ms: lab.now - crashedAt,
    isOver,
    electionsLost: Math.max(0, terms.size - (isOver ? 1 : 0)),
    messages: lab.messages - messagesBefore,
  }
}

/** Runs until one server leads and all others have its whole log and term; null after `ms`. */
function settle(lab: Lab, ms: Milliseconds): LabServer | null {
  const isSettled = (): boolean => {
    const state = lab.leader?.state
    if (state?.role.kind !== 'leader') return false
    const { lastIndex } = state.log
    return (
      [...state.role.peers.values()].every(({ matchIndex }) => matchIndex === lastIndex) &&
      lab.servers.every(({ term }) => term === state.currentTerm)
    )
  }
  const isLed = lab.runUntil(lab.now + ms, isSettled)
  return isLed ? lab.leader : null
}

/**
 * Gives the leader an entry that does not reach the servers in `short`. Then its next heartbeat
 * reaches all servers. Returns false if it did not stay leader until then.
 */
function shorten(
  lab: Lab,
  leader: LabServer,
  short: readonly LabServer[],
  heartbeatIntervalMs: Milliseconds,
): boolean {
  const places = short.map(({ place }) => place)
  // The responses of these servers are lost too. Otherwise the leader would send them the entry.
  lab.network.cut(oneWay(places, [leader.place]))
  lab.network.cut(oneWay([leader.place], places))
  leader.propose(utf8Encode('x'))
  const { role } = leader.state ?? {}
  if (role?.kind !== 'leader') return false
  const beatAt = role.heartbeatDeadline
  assert(beatAt - lab.now <= heartbeatIntervalMs, 'the next heartbeat is due')
  lab.runUntil(beatAt - heartbeatIntervalMs / 1000)
  lab.network.mend(oneWay([leader.place], places))
  lab.runUntil(beatAt + heartbeatIntervalMs / 1000)
  return leader.role === 'leader'
}

/** Whether all running servers follow a new leader. */
function haveSuccessor(lab: Lab, old: LabServer): boolean {
  const next = lab.servers.find((server) => server !== old && server.role === 'leader')
  if (next === undefined) return false
  return lab.servers.every(
    ({ isUp, state }) =>
      !isUp ||
      state === next.state ||
      (state?.role.kind === 'follower' && state.role.leaderId === next.id),
  )
}

/** The downtimes of one setting. */
export interface DowntimeSummary extends Statistics {
  readonly withoutLeader: number
  readonly electionsLost: number
}

export function summaryOf(downtimes: readonly Downtime[]): DowntimeSummary {
  return {
    ...statisticsOf(downtimes.map(({ ms }) => ms)),
    withoutLeader: downtimes.filter(({ isOver }) => !isOver).length,
    electionsLost: statisticsOf(downtimes.map(({ electionsLost }) => electionsLost)).mean,
  }
}

/** A chart with the share of the trials that had a new leader by each time. */
export function downtimeChart(
  title: string,
  settings: readonly { readonly name: string; readonly downtimes: readonly Downtime[] }[],
): Chart {
  return {
    title,
    x: { title: 'time without a leader, in ms', scale: 'log' },
    y: { title: 'share of the trials', scale: 'linear' },
    series: settings.map(({ name, downtimes }) => {
      const times = downtimes.filter(({ isOver }) => isOver).map(({ ms }) => ms)
      return { name, points: cumulative(times, downtimes.length), line: 'steps' }
    }),
  }
}
