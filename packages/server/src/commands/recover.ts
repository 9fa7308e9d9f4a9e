/**
 * `kontiki recover`: creates a new cluster from the data of an old one that has permanently lost
 * its majority.
 */

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { Command } from 'commander'
import { hasMigratedStore, hasStore, markStore } from 'kontiki/internal/api/open-server/index.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'
import { ReadOnlyDisk, syncPath } from 'kontiki/internal/cluster/disk/index.js'
import { migrationCommand } from 'kontiki/internal/cluster/first-release/index.js'
import { machinesFolder } from 'kontiki/internal/cluster/member/index.js'
import {
  type Configuration,
  decodeConfiguration,
  type Entry,
  emptyConfiguration,
  encodeConfiguration,
  entry,
  makeConfiguration,
  type SnapshotPoint,
} from 'kontiki/internal/consensus/raft/index.js'
import { indexAfterRestore, snapshotAfter } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  committedName,
  incarnationOfLog,
  type SegmentedLog,
  snapshotContent,
  withOnlyReplayRecords,
} from 'kontiki/internal/consensus/storage/index.js'
import { MigratingStore, withRevision } from 'kontiki/internal/store/machine/index.js'
import { hasAdditionalMachines } from 'kontiki/internal/store/open-store/index.js'
import { addressText, serverName } from '../cli/arguments.ts'
import { tableLines } from '../cli/output.ts'
import { databaseName } from '../service/settings.ts'
import { bumpRevisionOption } from './bump-revision.ts'
import { inspect, isBeingRebuilt } from './inspect.ts'
import { describeRange, type MergedLog } from './merged-log.ts'
import {
  createDirectory,
  folderBytes,
  save,
  saveSnapshot,
  securityReminder,
} from './new-directory.ts'
import { checkFiles } from './recovery-files.ts'
import {
  type Directory,
  planFromDirectories,
  RecoveryError,
  type RecoveryPlan,
} from './recovery-plan.ts'

interface RecoverFlags {
  readonly into?: string
  readonly id?: string
  readonly address?: string
  readonly confirm?: string
  readonly bumpRevision?: number
}

export function recoverCommand(): Command {
  return new Command('recover')
    .description(
      'Creates a new cluster from the data of one that has lost its majority for good. Name all ' +
        'data directories that can still be read. First the command only shows what each of ' +
        'them holds, and what would be lost. With --confirm it copies the most complete one to ' +
        'a new directory, for a cluster with one voter. If logs are damaged, it takes each ' +
        'entry from a directory with an intact copy. The old directories are not changed.',
    )
    .argument('<dir...>', 'the remaining data directories; their servers must be stopped')
    .option('--into <dir>', 'the directory to create')
    .option('--id <name>', 'the name of the new voter (default: the old name)', serverName)
    .option('--address <host:port>', 'the address of the new voter', addressText)
    .option('--confirm <text>', 'the text that the command prints without this option')
    .addOption(bumpRevisionOption())
    .action(async (directories: string[], given: RecoverFlags) => {
      const found: Directory[] = []
      for (const path of directories) found.push(await readDirectory(path))
      const plan = planFromDirectories(found)
      const id = given.id ?? plan.best.serverId
      const lines =
        given.confirm === undefined
          ? [...planLines(plan), ...instructionLines(plan, id, given)]
          : await executePlan(plan, id, given)
      process.stdout.write(`${lines.join('\n')}\n`)
    })
}

async function readDirectory(path: string): Promise<Directory> {
  const inspection = await inspect(path, 'refuse')
  const disk = new ReadOnlyDisk(path)
  return { ...checkFiles(disk, inspection, isBeingRebuilt(inspection)), inspection, disk }
}

function planLines(plan: RecoveryPlan): string[] {
  const { best, survivors, missing, merged } = plan
  const rows = survivors.map(({ path, serverId, log, inspection, isDamaged }) => {
    const { snapshot } = inspection
    const covered = snapshot.value === null ? 'none' : `to ${snapshot.value.lastIndex}`
    const last = `${log.lastIndex}@${log.lastTerm}`
    const isUsed = merged === undefined && path === best.path
    const mark = isUsed ? 'the most complete: will be used' : isDamaged === true ? 'damaged' : ''
    return [serverId, path, String(log.currentTerm), last, covered, mark]
  })
  const titles = ['server', 'directory', 'term', 'last entry', 'snapshot', '']
  const { configuration, log } = best
  const gone = missing.length === 0 ? '' : `; there is no directory of ${missing.join(', ')}`
  const end = `entry ${log.lastIndex} of term ${log.lastTerm}`
  return [
    ...tableLines(
      titles.map((title) => ({ title })),
      rows,
    ),
    '',
    `the voters were ${votersIn(configuration)}${gone}`,
    ...(plan.fileProblems ?? []),
    ...(plan.replaysFiles === true ? ['the new server will build its files from the log'] : []),
    ...(merged === undefined ? [] : sourceLines(plan, merged)),
    dataLossLine(plan, end),
    `kept: all entries up to ${end}, committed or not`,
  ]
}

function sourceLines(
  { best, replaysFiles }: RecoveryPlan,
  { sources, assumed }: MergedLog,
): string[] {
  const snapshot = best.inspection.snapshot.value
  const hasFiles = !replaysFiles && existsSync(join(best.path, machinesFolder))
  return [
    ...(snapshot === null ? [] : [`from ${best.path}: the snapshot to ${snapshot.lastIndex}`]),
    ...(hasFiles ? [`from ${best.path}: the files of the on-disk state machines`] : []),
    ...sources.map(({ path, range }) => `from ${path}: ${describeRange(range)}`),
    ...assumed.map(
      (index) =>
        `UNCERTAIN: a leader may have replaced entry ${index} by one that is damaged everywhere`,
    ),
  ]
}

function dataLossLine({ merged, missing, losesNothing }: RecoveryPlan, end: string): string {
  if (losesNothing)
    return 'no committed entry is lost: every majority included one of the remaining servers'
  const lost = merged?.lost.map(describeRange).join(', ')
  if (lost) return `LOST: all entries after ${end}, because there is no intact copy of ${lost}`
  const holders = merged === undefined ? missing.join(', ') : 'damaged or missing files'
  return `LOST: all entries that were committed after ${end}, if any; only ${holders} can have them`
}

/** Lists the voters; during a membership change, those before and after it. */
function votersIn(configuration: Configuration | null): string {
  const { voters, votersOld } = configuration ?? emptyConfiguration
  if (votersOld === null) return voters.join(', ')
  return `changing from ${votersOld.join(', ')} to ${voters.join(', ')}`
}

function instructionLines(
  { confirmation, best }: RecoveryPlan,
  id: string,
  given: RecoverFlags,
): string[] {
  return [
    `the new cluster will have a new id and one voter, ${id}; ${best.path} will not be changed`,
    given.bumpRevision === 0
      ? 'it will use revisions and log indexes again, and so it may repeat fencing tokens'
      : 'it will skip revisions and log indexes: fencing tokens rise, and old watches fail',
    '',
    'nothing was changed. Make sure that no server of the old cluster ever runs again, then add:',
    `  --into <new directory> --address <host:port of ${id}> --confirm ${confirmation}`,
  ]
}

async function executePlan(plan: RecoveryPlan, id: string, given: RecoverFlags): Promise<string[]> {
  const { into, address, confirm, bumpRevision = null } = given
  if (confirm !== plan.confirmation) {
    throw new RecoveryError(`--confirm must be ${plan.confirmation}; it is ${confirm}`)
  }
  if (into === undefined || address === undefined) {
    throw new RecoveryError('--confirm also needs --into and --address')
  }
  const clusterId = await writeDirectory(into, plan, { serverId: id, address, bumpRevision })
  const hasDatabase = existsSync(join(plan.best.path, machinesFolder, databaseName))
  const sqlFlag = hasDatabase ? ' --sql-listen <address>' : ''
  return [
    ...planLines(plan),
    '',
    `${into} is server ${id} of the new cluster ${clusterId}. Start it, and add the others:`,
    `  kontiki serve --id ${id} --servers ${id}=${address} --data-dir ${into}${sqlFlag}`,
    '  kontiki serve --id <name> --join ... (on an empty directory), kontiki member add ...',
    'or start your program with that directory first, then its other instances with empty ones',
    securityReminder,
  ]
}

/* Writing the data directory of a new cluster with one voter. */

interface NewCluster {
  /** The name of the only voter. */
  readonly serverId: string
  readonly address: string
  /** The number of revisions to skip; null for the default. With 0, no index is skipped either. */
  readonly bumpRevision: number | null
}

/** The data of the most complete directory. */
interface OldData {
  readonly snapshot: (SnapshotPoint & { readonly content: Iterable<Uint8Array> }) | null
  /** The entries after the snapshot. */
  readonly entries: readonly Entry[]
  /** Whether the data belongs to a store without additional state machines. */
  readonly isStore: boolean
  /** Whether the log began with the key-value state machine, and was later migrated to a store. */
  readonly isMigrated?: boolean
  /** The first term of the new cluster: higher than all terms in the remaining directories. */
  readonly term: number
}

/** Maximum size of the commands in one save, which is a single write. */
const saveBytesMax = 4 * 1024 * 1024

/** Writes the directory and returns the id of the new cluster. `into` must be missing or empty. */
async function writeDirectory(
  into: string,
  { best, term, replaysFiles }: RecoveryPlan,
  cluster: NewCluster,
): Promise<string> {
  const files = join(best.path, machinesFolder)
  const hasFiles = existsSync(files)
  const clusterId = randomBytes(8).toString('hex')
  const disk = new ReadOnlyDisk(best.path)
  const point = best.inspection.snapshot.value
  const snapshot = point && { ...point, content: snapshotContent(disk, point, crc32) }
  const isMigrated = hasMigratedStore(best.path)
  const { entries } = best.log
  const isStore =
    (isMigrated || hasStore(best.path)) &&
    !hasAdditionalMachines(point && snapshotContent(disk, point, crc32), entries)
  const old = { snapshot, entries, isStore, isMigrated, term }
  const logBytes = entries.reduce((sum, { command }) => sum + command.length, point?.size ?? 0)
  const dataBytes = logBytes + (replaysFiles ? 0 : folderBytes(files))
  const directory = { flag: '--into', path: into, serverId: cluster.serverId, dataBytes }
  await createDirectory(directory, async (log) => {
    // A migrated store is converted to a plain store, unless `--bump-revision 0` keeps its log.
    if (hasStore(best.path) || (isMigrated && cluster.bumpRevision !== 0)) markStore(into)
    await writeRecoveredState(log, old, cluster, Date.now())
    if (hasFiles && !replaysFiles) await copyDurably(files, join(into, machinesFolder))
    const committed = withOnlyReplayRecords(disk, crc32)
    if (committed !== null) await writeFile(join(into, committedName), committed, { mode: 0o600 })
    return { clusterId, founders: null }
  })
  return clusterId
}

async function copyDurably(from: string, to: string): Promise<void> {
  await cp(from, to, { recursive: true })
  for (const name of [...(await readdir(to, { recursive: true })), ''])
    await syncPath(join(to, name))
}

/**
 * Fills the new log. A store gets a single snapshot with a raised index and revision. Any other
 * state machine gets the old snapshot and log, and its server raises the index at its first start.
 */
export async function writeRecoveredState(
  log: SegmentedLog,
  { snapshot, entries, isStore, isMigrated = false, term }: OldData,
  { serverId, address, bumpRevision }: NewCluster,
  nowMs: number,
): Promise<void> {
  const state = { currentTerm: term, votedFor: serverId, truncateFrom: null }
  const incarnations = new Map([[serverId, incarnationOfLog(log.logId)]])
  const addresses = new Map([[serverId, address]])
  const alone = encodeConfiguration(
    makeConfiguration([serverId], null, [], addresses, incarnations),
  )
  const lastIndex = entries.at(-1)?.index ?? snapshot?.lastIndex ?? 0
  if (isStore && bumpRevision !== 0) {
    const store = new MigratingStore()
    if (isMigrated) store.beginAsKeyValue()
    // Append the migration command in case the old log lacks it. Applying it twice has no effect.
    const conversion = isMigrated ? [entry(lastIndex + 1, term, 'command', migrationCommand)] : []
    const all = entries.concat(conversion)
    const content = snapshotAfter(store, snapshot?.content ?? null, all, crc32)
    const { revision } = store.describe()
    const index = indexAfterRestore(Math.max(lastIndex, revision), nowMs)
    const raised = withRevision(content, bumpRevision === null ? index : revision + bumpRevision)
    const point = { lastIndex: index, lastTerm: term, configuration: alone }
    return saveSnapshot(log, state, point, raised)
  }
  if (snapshot !== null) {
    const point = { ...snapshot, configuration: withoutIncarnations(snapshot.configuration) }
    await saveSnapshot(log, state, point, snapshot.content)
  }
  for (const portion of entryBatches(entries)) {
    await save(log, { ...state, entries: portion.map(entryForNewCluster) })
  }
  // The server skips indexes if its term begins with a configuration. A no-op prevents that.
  const last = bumpRevision === 0 ? [entry(lastIndex + 1, term, 'noop', noBytes)] : []
  last.push(entry(lastIndex + last.length + 1, term, 'configuration', alone))
  await save(log, { ...state, entries: last })
}

/**
 * Removes the incarnations and the invalid addresses from a configuration. Incarnations identify
 * the old data directories: a joining server would read them first, and then reject the server that
 * sends it the rest of the log. Invalid addresses would cause warnings.
 */
function withoutIncarnations(bytes: Uint8Array): Uint8Array {
  const configuration = decodeConfiguration(bytes)
  if (configuration === null) return bytes
  const { voters, votersOld, learners, addresses } = configuration
  const usable = new Map([...addresses].filter(([, address]) => hostAndPort(address) !== null))
  return encodeConfiguration(makeConfiguration(voters, votersOld, learners, usable))
}

function entryForNewCluster(old: Entry): Entry {
  if (old.kind !== 'configuration') return old
  return { ...old, command: withoutIncarnations(old.command) }
}

function* entryBatches(entries: readonly Entry[]): Generator<Entry[]> {
  let portion: Entry[] = []
  let bytes = 0
  for (const one of entries) {
    portion.push(one)
    bytes += one.command.length
    if (bytes < saveBytesMax) continue
    yield portion
    portion = []
    bytes = 0
  }
  if (portion.length > 0) yield portion
}
