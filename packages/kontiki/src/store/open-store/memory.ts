/** The memory that a member needs, and the quota that fits into its machine or container. */
import { totalmem } from 'node:os'
import { requireRuntimeFeature } from '../../api/settings/index.ts'
import { cgroupBytes } from '../../cluster/disk/index.ts'
import { firstQuotaBytes } from '../machine/index.ts'

const mebi = 1024 * 1024

/** What a busy member needs without any data: Node.js, its heap, and uncollected buffers. */
const baselineMemoryBytes = 160 * mebi

/** A member needs three times its quota: for the data, the log, and a received snapshot. */
const memoryPerQuotaByte = 3

const quotaBytesMin = 8 * mebi

/** Returns the container's memory limit; Infinity if it has none below the host's memory. */
export function containerBytes(): number {
  const limit = Math.min(reportedMemoryBytes(), cgroupBytes())
  return limit < totalmem() ? limit : Infinity
}

/** The memory that Node.js reports, which ignores the limits of parent cgroups. */
function reportedMemoryBytes(): number {
  // Without a limit for the process, Node.js returns 0 or a number beyond any memory.
  return Math.min(requireRuntimeFeature(process.constrainedMemory)() || Infinity, totalmem())
}

function availableBytes(): number {
  return Math.min(containerBytes(), totalmem())
}

/** Returns a higher default that stored data can have. Such a store keeps it, so its data fits. */
export function legacyQuotaBytes(memoryBytes: number = reportedMemoryBytes()): number {
  return Math.min(firstQuotaBytes, Math.floor(memoryBytes / 4))
}

export function defaultQuotaBytes(memoryBytes: number = availableBytes()): number {
  const fitting = Math.max(quotaBytesMin, (memoryBytes - baselineMemoryBytes) / memoryPerQuotaByte)
  return Math.floor(Math.min(legacyQuotaBytes(memoryBytes), fitting))
}

/** Returns a warning if a full store would not fit into the container; otherwise null. */
export function memoryProblem(quotaBytes: number, limitBytes: number): string | null {
  const neededBytes = baselineMemoryBytes + memoryPerQuotaByte * quotaBytes
  if (neededBytes <= limitBytes) return null
  const inMebi = (bytes: number): string => `${Math.ceil(bytes / mebi)} MiB`
  const fitting = Math.floor((limitBytes - baselineMemoryBytes) / memoryPerQuotaByte / mebi) * mebi
  const other = fitting < quotaBytesMin ? '' : `, or lower the quota to ${inMebi(fitting)}`
  return (
    `the container has ${inMebi(limitBytes)} of memory, but a server with a quota of ` +
    `${inMebi(quotaBytes)} can need ${inMebi(neededBytes)}, and would then be killed: raise the ` +
    `limit of the container${other}`
  )
}
