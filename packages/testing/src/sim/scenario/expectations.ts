/**
 * Checks the `expect` commands of a scenario. Recorded output shows everything that happened. An
 * expectation states what matters, and `--update` does not change it.
 */
import { broken } from 'kontiki/internal/base/assert.js'
import type { Configuration, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { ScenarioCluster } from './cluster.ts'
import { type Expectation, formatTerms, isOn } from './commands.ts'
import type { LogOutline, ManualCluster, ManualServer } from './manual-cluster.ts'
import type { Datagram, RoutedMessage } from './network.ts'

/** Returns null if the expectation holds, otherwise what is wrong. */
export function expectationFailure<M extends RoutedMessage>(
  cluster: ManualCluster<M, ManualServer>,
  expectation: Expectation,
): string | null {
  const { network, running } = cluster
  const server = (id: ServerId): ManualServer => cluster.server(id)
  switch (expectation.kind) {
    case 'leader':
      return mismatch('the leader', latestLeader(running.map(server)), expectation.id ?? 'none')
    case 'role':
      return firstError(expectation.at, (id) => mismatch(id, server(id).roleName, expectation.role))
    case 'field': {
      const { field, value, at } = expectation
      return firstError(at ?? running, (id) =>
        mismatch(`${field} of ${id}`, server(id).field(field) ?? 'none', value),
      )
    }
    case 'log':
      return firstError(expectation.at ?? running, (id) => {
        const found = formatLog(server(id).outline(expectation.isSaved))
        return mismatch(`the log of ${id}`, found, formatLog(expectation))
      })
    case 'logsEqual':
      return logsEqual((expectation.at ?? running).map(server))
    case 'count': {
      const { bound, number, of } = expectation
      const isMeant = ({ from, to, message }: Datagram<M>): boolean =>
        of !== null && isOn(of.links, from, to) && network.isOfSort(of.sort, message.kind)
      const found = of === null ? network.rounds : network.delivered.filter(isMeant).length
      const isEnough = bound === 'at most' || found >= number
      const isFewEnough = bound === 'at least' || found <= number
      if (isEnough && isFewEnough) return null
      return `${found} were delivered in this block, not ${bound} ${number}`
    }
    case 'electable': {
      const found = cluster.electable().join(' ') || 'none'
      return mismatch('the list of electable servers', found, expectation.ids.join(' ') || 'none')
    }
    case 'breach':
      return cluster.expectBreach(expectation.invariant)
    case 'quiet':
      return network.datagrams.length === 0 ? null : 'some messages are in flight'
    case 'invariants':
      return null // Checked after every event. An unexpected breach fails the scenario.
    default:
      return cluster.expectationFailure(expectation)
  }
}

/** Checks a Raft-specific expectation. Returns what is wrong, or null if it holds. */
export function raftExpectationFailure(
  cluster: ScenarioCluster,
  expectation: Expectation,
): string | null {
  const configurationOf = (id: ServerId): Configuration =>
    cluster.server(id).running.state.configuration
  switch (expectation.kind) {
    case 'peer': {
      const { at, of, field, value } = expectation
      const { role } = cluster.server(at).running.state
      const found = role.kind === 'leader' ? role.peers.get(of)?.[field] : undefined
      return mismatch(`${field} of ${of} at ${at}`, found ?? 'none', value)
    }
    case 'voters':
      return firstError(expectation.at ?? cluster.running, (id) =>
        mismatch(`the voters of ${id}`, votersText(configurationOf(id)), votersText(expectation)),
      )
    case 'learners':
      return firstError(expectation.at ?? cluster.running, (id) => {
        const found = formatIds(configurationOf(id).learners)
        return mismatch(`the learners of ${id}`, found, formatIds(expectation.learners))
      })
    default:
      return broken(`every protocol checks ${expectation.kind}`)
  }
}

function votersText({ voters, votersOld }: Pick<Configuration, 'voters' | 'votersOld'>): string {
  return votersOld === null ? formatIds(voters) : `${formatIds(voters)} | ${formatIds(votersOld)}`
}

function formatIds(ids: readonly ServerId[]): string {
  return [...ids].sort().join(' ') || 'none'
}

function firstError(
  ids: readonly ServerId[],
  wrong: (id: ServerId) => string | null,
): string | null {
  for (const id of ids) {
    const what = wrong(id)
    if (what !== null) return what
  }
  return null
}

function mismatch(what: string, found: number | string, value: number | string): string | null {
  return found === value ? null : `${what} is ${found}, not ${value}`
}

/** The leader of the highest term that has a leader. */
function latestLeader(servers: readonly ManualServer[]): ServerId | 'none' {
  const leaders = servers.filter(({ roleName }) => roleName === 'leader')
  const latest = Math.max(...leaders.map((server) => Number(server.field('term'))))
  return leaders.find((server) => server.field('term') === latest)?.id ?? 'none'
}

/** Formats a log: `1,1,2`, or `1,2 after 4`. */
function formatLog({ terms, after }: LogOutline): string {
  return after === 0 ? formatTerms(terms) : `${formatTerms(terms)} after ${after}`
}

/**
 * Compares the terms of all logs. By Log Matching, entries with the same index and term are equal.
 * Entries that one of the servers has dropped are committed and not compared.
 */
function logsEqual(servers: readonly ManualServer[]): string | null {
  const logs = servers.map((server) => server.outline(false))
  const after = Math.max(...logs.map((log) => log.after))
  const rests = logs.map((log) => {
    const lastIndex = log.after + log.terms.length
    if (lastIndex < after) return `${lastIndex} entries`
    return formatLog({ terms: log.terms.slice(after - log.after), after })
  })
  const [first] = rests
  if (first === undefined) return 'no server is running'
  const at = rests.findIndex((rest) => rest !== first)
  return at === -1 ? null : `the log of ${servers[at]?.id} is ${rests[at]}, not ${first}`
}
