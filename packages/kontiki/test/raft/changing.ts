/** Helpers for tests of configuration changes: a settled cluster, and the steps of a change. */
import { Cluster } from './cluster.ts'
import type { Bench, BenchSetup } from './harness.ts'

/**
 * A cluster of `count` servers led by s1, with everything committed. `joining` are up and empty.
 */
export function settled(
  count: number,
  joining: readonly string[] = [],
  setup: BenchSetup = {},
): Cluster {
  const logs = Array.from({ length: count }, () => [])
  const cluster = new Cluster(logs, { seed: 'changing', ...setup }, joining)
  cluster.elect('s1').settle()
  return beat(cluster)
}

/** A heartbeat of `id`, and all messages that follow from it. */
export function beat(
  cluster: Cluster,
  id = 's1',
  ...groups: readonly (readonly string[])[]
): Cluster {
  return cluster.at(id, (server) => server.wake()).settle(...groups)
}

/**
 * The configuration of a server, as the ends of names: `123` or `124/123`, with learners after a
 * plus.
 */
export function configurationAt({ state }: Bench): string {
  const { voters, votersOld, learners } = state.configuration
  const short = (ids: readonly string[]) =>
    [...ids]
      .sort()
      .map((id) => id.slice(1))
      .join('')
  const old = votersOld === null ? '' : `/${short(votersOld)}`
  return `${short(voters)}${old}${learners.length === 0 ? '' : `+${short(learners)}`}`
}

/** Why the last change was refused, and which servers caused it. Null if it was accepted. */
export function lastRefusal(bench: Bench): string | null {
  const answer = bench.answers.findLast(
    ({ kind }) => kind === 'changeAccepted' || kind === 'changeRefused',
  )
  if (answer?.kind !== 'changeRefused') return null
  return [answer.refusal, ...answer.servers].join(' ')
}
