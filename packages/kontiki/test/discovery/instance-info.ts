/** Reports of instances, for the tests of discovery's decisions. */
import type { ProbeResult } from '../../src/cluster/discovery/bootstrap.ts'
import type { InstanceInfo } from '../../src/cluster/discovery/messages.ts'

export function info(incarnation: number, changes: Partial<InstanceInfo> = {}): InstanceInfo {
  return {
    ...{ id: `i${incarnation}`, incarnation, startId: 1, address: `host${incarnation}:1` },
    ...{ clusterId: '', founders: null, clusterName: '', dnsName: '', size: 3 },
    ...{ hasMetCluster: false, isMigrated: false, isLeader: false, isLeaving: false },
    isHeld: false,
    ...changes,
  }
}

export const silent: ProbeResult = {
  ...{ address: 'other:1', info: null, problem: null, refusedMs: 0, pendingMs: null },
  ...{ isListed: true, isRemembered: false, members: 0 },
}

export function seen(one: InstanceInfo, members = 1): ProbeResult {
  return { ...silent, address: one.address, info: one, members }
}
