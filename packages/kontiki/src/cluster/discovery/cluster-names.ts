/**
 * Compares the names that instances have for their clusters. Names only decide which cluster a new
 * instance may join. Members recognize each other by the cluster's id, so they can change names.
 *
 * The default name includes the search domain, because two namespaces of Kubernetes often run one
 * manifest. Equal addresses do not make two names equal: stale records can list the same addresses.
 */
import type { ClusterNames, InstanceInfo } from './messages.ts'

/**
 * Compares the names of two instances. If both have the setting `clusterName`, only that setting
 * counts. Otherwise any common name is enough, so that a deploy can add or remove the setting.
 */
export function compareNames(one: ClusterNames, other: ClusterNames): 'same' | 'other' | 'unknown' {
  if (one.clusterName !== '' && other.clusterName !== '') {
    return one.clusterName === other.clusterName ? 'same' : 'other'
  }
  const [ours, theirs] = [allNames(one), allNames(other)]
  if (ours.length === 0 || theirs.length === 0) return 'unknown'
  return ours.some((name) => theirs.includes(name)) ? 'same' : 'other'
}

/**
 * Compares this instance's cluster names with those of the cluster of `instance`. The names of all
 * its members in `infos` count, because a deploy may be renaming the cluster.
 */
export function compareWithCluster(
  own: ClusterNames,
  instance: InstanceInfo,
  infos: readonly InstanceInfo[],
): 'same' | 'other' | 'unknown' {
  const members = infos.filter(({ clusterId }) => clusterId && clusterId === instance.clusterId)
  const results = [instance, ...members].map((member) => compareNames(own, member))
  return results.includes('same') ? 'same' : results.includes('other') ? 'other' : 'unknown'
}

/** Returns the cluster name to show in messages. */
export function shownName({ clusterName, dnsName }: ClusterNames): string {
  return clusterName || dnsName
}

function allNames({ clusterName, dnsName }: ClusterNames): string[] {
  return [clusterName, dnsName].filter((name) => name !== '')
}
