/** etcd's `--force-new-cluster`: a member keeps its data and its id, and becomes the only one. */
import { randomBytes } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { lockDirectory, NodeDisk } from 'kontiki/internal/cluster/disk/index.js'
import {
  encodeConfiguration,
  entry,
  makeConfiguration,
  serversOf,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  incarnationOfLog,
  inspectDirectory,
  repairSmallFiles,
  writeClusterRecord,
} from 'kontiki/internal/consensus/storage/index.js'
import { save, withLog } from '../commands/new-directory.ts'
import { survivorOf } from '../commands/recovery-plan.ts'
import { clusterIdOf, nameOf, tagOf } from '../etcd/index.ts'
import type { ServerLog } from '../service/log.ts'
import { isOutdatedAddress } from './peer-urls.ts'

/** Returns a new random cluster id whose tag makes etcd clients still see `etcdId`. */
export function successorClusterId(etcdId: bigint): string {
  return randomBytes(8).toString('hex') + tagOf(etcdId.toString(16), true)
}

/** Returns the warning for `--force-new-cluster`. `without` names the members that are dropped. */
export function forceNewClusterWarning(without: string): string {
  const advice = 'remove this flag, or each start removes all other members'
  return `--force-new-cluster continues without ${without}; ${advice}`
}

/** Makes a member the only voter, by changing its directory. Safe to repeat after a crash. */
export async function forceNewCluster(
  dataDir: string,
  advertised: string,
  listeners: readonly string[],
  serverLog: ServerLog,
): Promise<void> {
  const lock = await lockDirectory(dataDir)
  try {
    const disk = new NodeDisk(dataDir)
    for (const line of repairSmallFiles(disk, crc32)) serverLog.write('warn', 'warning', line)
    const survivor = survivorOf(dataDir, inspectDirectory(disk, crc32))
    const { serverId, logId, configuration, inspection } = survivor
    if (configuration === null || configuration.voters.length === 0) {
      const remedy = 'use --force-new-cluster on another member, or restore a snapshot'
      throw new Error(`${dataDir} has not received the data of its cluster; ${remedy}`)
    }
    const others = serversOf(configuration).filter((id) => id !== serverId)
    const without = others.map((id) => nameOf(id) || id).join(', ') || 'other members'
    serverLog.write('warn', 'flags', forceNewClusterWarning(without))
    const stored = configuration.addresses.get(serverId) ?? advertised
    const address = (await isOutdatedAddress(advertised, stored, listeners)) ? stored : advertised
    if (others.length === 0 && address === stored) return
    // Change the cluster id first. With the old id, the other members could overwrite this log.
    const clusterId = successorClusterId(clusterIdOf(survivor.clusterId ?? ''))
    const founders = inspection.cluster.value?.founders ?? null
    writeClusterRecord(disk, logId, { clusterId, founders }, crc32)
    const addresses = new Map([[serverId, address]])
    const incarnations = new Map([[serverId, incarnationOfLog(logId)]])
    const alone = makeConfiguration([serverId], null, [], addresses, incarnations)
    const { lastIndex } = survivor.log
    const currentTerm = survivor.log.currentTerm + 1
    // Append the configuration twice, since a server stays connected to members of the prior one.
    const entries = [1, 2].map((more) => {
      return entry(lastIndex + more, currentTerm, 'configuration', encodeConfiguration(alone))
    })
    await withLog(disk, { serverId }, (log) => {
      return save(log, { currentTerm, votedFor: serverId, truncateFrom: null, entries })
    })
  } finally {
    lock.release()
  }
}
