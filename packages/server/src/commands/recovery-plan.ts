/**
 * The recovery plan, based on the remaining data directories: whether the quorum is lost, which
 * directory has the most complete log, and what may be lost. This file writes nothing.
 */
import { crc32 } from 'node:zlib'
import { hostAndPort, quoted } from 'kontiki/internal/base/server-address.js'
import type { ReadableDisk } from 'kontiki/internal/consensus/ports/index.js'
import {
  type Configuration,
  decodeConfiguration,
  type Entry,
  incarnationOf,
  majorityOf,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  type InspectedLog,
  type Inspection,
  incarnationOfLog,
  isUnusableLog,
  type SalvagedLog,
  salvageLog,
} from 'kontiki/internal/consensus/storage/index.js'
import { isBeingRebuilt, problemsOf } from './inspect.ts'
import { describeRange, type MergedLog, mergeLogs } from './merged-log.ts'
import {
  problemsOfFiles,
  problemWeights,
  type StoredFiles,
  weightOfProblems,
} from './recovery-files.ts'

/** A remaining data directory. */
export interface Survivor {
  readonly path: string
  readonly serverId: string
  readonly logId: string
  readonly clusterId: string | null
  readonly log: InspectedLog
  readonly inspection: Inspection
  /** The latest configuration in this directory, or null if there is none. */
  readonly configuration: Configuration | null
  /** Whether the log or snapshot is damaged, so that the server cannot vote. */
  readonly isDamaged?: boolean
  /** Whether the log may have had entries after its last readable entry. */
  readonly mayLackTail?: boolean
}

export interface Directory extends StoredFiles {
  readonly disk: ReadableDisk
  readonly inspection: Inspection
}

export interface RecoveryPlan {
  /** The most complete of the remaining logs (§3.6.1). */
  readonly best: Survivor
  /** How the log of `best` was assembled, if directories are damaged. */
  readonly merged?: MergedLog
  /** The problems with the files of on-disk state machines, in any directory. */
  readonly fileProblems?: readonly string[]
  /** Whether the files of `best` are suspect and are rebuilt from the log instead of copied. */
  readonly replaysFiles?: boolean
  readonly survivors: readonly Survivor[]
  /** Voters without a directory. */
  readonly missing: readonly string[]
  /**
   * True if the remaining directories have every committed entry: no majority was possible without
   * one of them (§3.6.1, §4.3).
   */
  readonly losesNothing: boolean
  /** The first term of the new cluster: higher than all terms in the directories. */
  readonly term: number
  /** The text that `--confirm` requires. It changes with the contents of the directories. */
  readonly confirmation: string
}

/** Recovery is impossible or not allowed. The message is one line. */
export class RecoveryError extends Error {
  readonly code = 'RECOVERY'
  override readonly name = 'RecoveryError'
}

/** A majority of the voters have an intact log. */
class NoRecoveryNeeded extends RecoveryError {}

/** Plans the recovery from directories that may be damaged. Throws as {@link planRecovery} does. */
export function planFromDirectories(directories: readonly Directory[]): RecoveryPlan {
  const byPath = new Map(directories.map((one) => [one.path, weightOfProblems(one, directories)]))
  const weightOf: ProblemWeigher = ({ path }) => byPath.get(path) ?? 0
  const weightMin = Math.min(...byPath.values())
  const fileProblems = directories.flatMap((one) => problemsOfFiles(one, directories))
  const refusalFor = (all: typeof fileProblems): RecoveryError =>
    new RecoveryError(`${distinctLines(all).join('; ')}; ${lastResortAdvice}`)
  let plan: RecoveryPlan | null = null
  try {
    if (!directories.some(hasDamagedLog)) {
      plan = planRecovery(directories.map((one) => requireSurvivor(one, directories)))
    }
    if (plan === null || weightOf(plan.best) > weightMin)
      plan = planFromMergedLogs(directories, weightOf)
  } catch (error) {
    // If every copy of a database is damaged, a majority of intact logs cannot repair it.
    throw error instanceof NoRecoveryNeeded && weightMin >= problemWeights.damaged
      ? refusalFor(fileProblems)
      : error
  }
  const { best } = plan
  const source = directories.find(({ path }) => path === best.path) as Directory
  // The files must match the log that the new directory gets.
  const ofResult = problemsOfFiles({ ...source, intactLog: best.log }, [])
  const weight = Math.max(weightOf(best), ...ofResult.map((one) => one.weight))
  const needsFiles = source.needed.size > 0
  if (needsFiles && weight >= problemWeights.unusable)
    throw refusalFor([...fileProblems, ...ofResult])
  const replaysFiles = !needsFiles && weight >= problemWeights.different
  return { ...plan, fileProblems: distinctLines([...fileProblems, ...ofResult]), replaysFiles }
}

const lastResortAdvice = 'name another directory too, or restore a backup'

function distinctLines(fileProblems: readonly { readonly line: string }[]): string[] {
  return [...new Set(fileProblems.map(({ line }) => line))]
}

function requireSurvivor({ path, inspection }: Directory, all: readonly Directory[]): Survivor {
  return survivorOf(path, inspection, all.length > 1 ? 'leave it out' : lastResortAdvice)
}

type ProblemWeigher = (directory: { readonly path: string }) => number

/** Plans with the snapshot and files of one directory, and later entries from all directories. */
function planFromMergedLogs(
  directories: readonly Directory[],
  weightOf: ProblemWeigher,
): RecoveryPlan {
  const read = directories.map((one) => {
    const salvaged = salvageLog(one.disk, one.inspection.identity.value?.logId ?? '', crc32)
    const covered = one.inspection.snapshot.value?.lastIndex ?? 0
    const commitIndex = Math.max(salvaged.commitIndex, covered)
    return { ...one, covered, salvaged: { ...salvaged, commitIndex } }
  })
  const survivors = read.map((one) => {
    if (!hasDamagedLog(one)) return requireSurvivor(one, directories)
    return salvagedSurvivor(
      one,
      one.salvaged,
      one.salvaged.entries.map(({ entry }) => entry),
    )
  })
  requireOneCluster(survivors)
  // A snapshot omits the files of an on-disk state machine, so both must come from one directory.
  read.sort((one, other) => weightOf(one) - weightOf(other) || other.covered - one.covered)
  const logs = new Map(read.map(({ path, salvaged }) => [path, salvaged]))
  const mergeAfter = ({ inspection }: Directory): MergedLog =>
    mergeLogs(logs, inspection.snapshot.value ?? { lastIndex: 0, lastTerm: 0 })
  // Use the least damaged directory whose snapshot the merged log continues without a gap.
  const base =
    read.find((one) => mergeAfter(one).lost.length === 0) ?? (read[0] as (typeof read)[number])
  const merged = mergeAfter(base)
  const best = salvagedSurvivor(base, base.salvaged, merged.entries)
  // State machine files may contain the lost entries, and would then be ahead of the new log.
  if (best.log.lastIndex === 0 || (merged.lost.length > 0 && base.machines.size > 0)) {
    const lost = merged.lost.map(describeRange).join(', ') || 'any entry'
    throw new RecoveryError(`no directory has an intact copy of ${lost}; restore a backup`)
  }
  const plan = planRecovery(survivors, best)
  const isCertain = merged.lost.length === 0 && merged.assumed.length === 0
  return { ...plan, merged, losesNothing: plan.losesNothing && isCertain }
}

function hasDamagedLog({ inspection: { log, snapshot } }: Directory): boolean {
  return isUnusableLog(log.problem) || isUnusableLog(snapshot.problem)
}

/** Returns a damaged directory as a `Survivor` whose log consists of `entries`. */
function salvagedSurvivor(
  { path, inspection }: Directory,
  salvaged: SalvagedLog,
  entries: readonly Entry[],
): Survivor {
  const snapshot = inspection.snapshot.value
  const lastIndex = entries.at(-1)?.index ?? snapshot?.lastIndex ?? 0
  const lastTerm = entries.at(-1)?.term ?? snapshot?.lastTerm ?? 0
  const currentTerm = Math.max(salvaged.currentTerm, lastTerm)
  const value = {
    currentTerm,
    votedFor: null,
    entries,
    lastIndex,
    lastTerm,
    isBlank: false,
    notes: [],
  }
  const none = { value: null, problem: null }
  const mended = {
    ...inspection,
    log: { value, problem: null },
    snapshot: snapshot === null ? none : inspection.snapshot,
  }
  const hasEnd = (salvaged.hasEnd || inspection.log.value !== null) && !isBeingRebuilt(mended)
  const survivor = survivorOf(path, { ...mended, starts: none, terms: none })
  return { ...survivor, isDamaged: true, mayLackTail: !hasEnd }
}

/** Describes an inspected directory. Throws, with `remedy` in the message, if it is unusable. */
export function survivorOf(
  path: string,
  inspection: Inspection,
  remedy = 'use another directory, or restore a backup',
): Survivor {
  const [problem] = problemsOf(inspection)
  if (problem !== undefined) throw new RecoveryError(`${path} is damaged; ${remedy}: ${problem}`)
  if (isBeingRebuilt(inspection)) {
    throw new RecoveryError(
      `${path} has discarded its damaged log, and not received it again; ${remedy}`,
    )
  }
  const { identity, cluster, log } = inspection
  if (identity.value === null || log.value === null) {
    throw new RecoveryError(`${path} holds no log`)
  }
  return {
    path,
    serverId: identity.value.serverId,
    logId: identity.value.logId,
    clusterId: cluster.value?.clusterId ?? null,
    log: log.value,
    inspection,
    configuration: configurationIn(inspection),
  }
}

/**
 * Returns the latest configuration in the log, committed or not; else that of the snapshot; else
 * that of the initial members. The snapshot of a restored backup has an empty configuration.
 */
export function configurationIn({ snapshot, cluster, log }: Inspection): Configuration | null {
  const entry = log.value?.entries.findLast(({ kind }: Entry) => kind === 'configuration')
  const bytes = entry?.command ?? snapshot.value?.configuration ?? null
  const stored = bytes === null ? null : decodeConfiguration(bytes)
  if (bytes !== null && stored?.voters.length !== 0) return stored
  const founders = cluster.value?.founders ?? null
  if (founders === null) return stored
  const voters = founders.map(({ id }) => id)
  const addresses = new Map(founders.map(({ id, address }) => [id, address]))
  const incarnations = new Map(founders.map(({ id, incarnation }) => [id, incarnation]))
  return { voters, votersOld: null, learners: [], addresses, incarnations }
}

/**
 * Plans the recovery. Throws {@link RecoveryError} if the quorum is not lost, or if the directories
 * do not belong together.
 */
export function planRecovery(
  survivors: readonly Survivor[],
  best: Survivor | undefined = [...survivors].sort(byNewestLog)[0],
): RecoveryPlan {
  requireOneCluster(survivors)
  if (best === undefined) throw new RecoveryError('name at least one data directory')
  rejectOutdated(best, survivors)
  const groups = voterGroupsOf(best)
  const there = new Set(survivors.map(({ serverId }) => serverId))
  const intact = survivors.filter(({ isDamaged }) => isDamaged !== true)
  const withEnd = survivors.filter(({ mayLackTail }) => mayLackTail !== true)
  const among = (some: readonly Survivor[], group: readonly string[]): string[] => {
    return group.filter((id) => some.some(({ serverId }) => serverId === id))
  }
  if (groups.every((group) => among(intact, group).length >= majorityOf(group.length))) {
    const names = among(intact, groups[0] ?? []).join(', ')
    const remedy = `start these servers${removalAdvice(unusableMembers(best.configuration))}`
    throw new NoRecoveryNeeded(`no recovery is needed, because ${names} are a majority; ${remedy}`)
  }
  const { lastIndex, lastTerm } = best.log
  return {
    best,
    survivors,
    missing: [...new Set(groups.flat())].filter((id) => !there.has(id)),
    // It is unknown whether the last configuration is committed. If it is joint, the old or the new
    // voters may have committed entries alone. So every majority of either group must include a
    // server whose directory is here.
    losesNothing: groups.every(
      (group) => among(withEnd, group).length > group.length - majorityOf(group.length),
    ),
    term: Math.max(...survivors.map(({ log }) => log.currentTerm)) + 1,
    confirmation: `${best.serverId}-${lastIndex}@${lastTerm}-${best.logId.slice(0, 6)}`,
  }
}

function requireOneCluster(survivors: readonly Survivor[]): void {
  // Reject an empty log, as left by an instance that started on a new volume and never joined.
  const empty = survivors.find(({ clusterId, log, isDamaged }) => {
    return clusterId === null && log.lastIndex === 0 && isDamaged !== true
  })
  if (empty !== undefined) {
    const remedy = survivors.length > 1 ? 'leave it out' : lastResortAdvice
    throw new RecoveryError(`${empty.path} has never received the data of a cluster; ${remedy}`)
  }
  const clusters = new Set(survivors.map(({ clusterId }) => clusterId))
  if (clusters.size > 1) {
    const list = survivors.map(({ path, clusterId }) => `${path}: ${clusterId ?? 'none'}`)
    throw new RecoveryError(`the directories belong to different clusters (${list.join(', ')})`)
  }
  for (const one of survivors) {
    const other = survivors.find((it) => it !== one && it.serverId === one.serverId)
    if (other === undefined) continue
    throw new RecoveryError(`${one.path} and ${other.path} both belong to server ${one.serverId}`)
  }
}

/**
 * Rejects an old directory of a server that was later added again with a new directory. The old
 * directory does not count as a voter: it may lack committed entries, and the other servers reject
 * it.
 */
function rejectOutdated({ configuration }: Survivor, survivors: readonly Survivor[]): void {
  if (configuration === null) return
  for (const { path, serverId, logId } of survivors) {
    const expected = incarnationOf(configuration, serverId)
    if (expected === null || expected === incarnationOfLog(logId)) continue
    throw new RecoveryError(
      `${path} is outdated, because ${serverId} has since been added with a new directory; leave ` +
        'it out',
    )
  }
}

function voterGroupsOf({ configuration, path }: Survivor): (readonly string[])[] {
  if (configuration === null || configuration.voters.length === 0) {
    throw new RecoveryError(`${path} has no list of voters`)
  }
  const { voters, votersOld } = configuration
  return votersOld === null ? [voters] : [voters, votersOld]
}

/** Returns the members whose address cannot be used. */
function unusableMembers(configuration: Configuration | null): string[] {
  const addresses = [...(configuration?.addresses ?? [])]
  return addresses.filter(([, address]) => hostAndPort(address) === null).map(([id]) => quoted(id))
}

function removalAdvice(members: readonly string[]): string {
  if (members.length === 0) return ''
  const commands = members.map((id) => `kontiki member remove ${id}`).join(', ')
  return `, and remove the members whose address cannot be used: ${commands}`
}

function byNewestLog({ log: one }: Survivor, { log: other }: Survivor): number {
  return other.lastTerm - one.lastTerm || other.lastIndex - one.lastIndex
}
