/**
 * Moves a stopped etcd cluster into Kontiki. Each member first waits to be added to a cluster, and
 * reports in its status where its etcd log ends. The voter with the most up-to-date log has every
 * committed entry (§3.6.1). It creates the cluster from its data, which the others receive as a
 * snapshot.
 *
 * The import needs all members, because two majorities could select different ones, and create two
 * clusters. It needs the log too, because etcd answers before it saves its database. If each member
 * imported its own data, a majority with older databases could win the election.
 */
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { openClient, type ServerStatus } from 'kontiki'
import { markStore } from 'kontiki/internal/api/open-server/index.js'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'
import { lockDirectory, retryWhileInUse, syncPath } from 'kontiki/internal/cluster/disk/index.js'
import { encodeConfiguration, makeConfiguration } from 'kontiki/internal/consensus/raft/index.js'
import { incarnationOfLog } from 'kontiki/internal/consensus/storage/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { reasonFor } from '../cli/errors.ts'
import { createDirectory, folderBytes, saveSnapshot } from '../commands/new-directory.ts'
import { idOf, nameOf, readMembers, tagOf, wantsVote } from '../etcd/index.ts'
import {
  catchUpAdvice,
  type EtcdDirectory,
  type EtcdMember,
  fingerprintOf,
  openEtcdDirectory,
} from '../etcd-data/index.ts'
import type { ServerLog } from '../service/log.ts'
import type { EarlyProbes } from '../service/probes.ts'
import { Progress } from '../service/progress.ts'
import type { ServeSettings } from '../service/settings.ts'
import {
  classifyDirectory,
  fingerprintFileName,
  importDirectoryIn,
  readMemberIdentity,
  writeMemberIdentity,
} from './data-directory.ts'
import { successorClusterId } from './force-new-cluster.ts'
import { compareWithSource, recordSource } from './import-source.ts'
import { listenerFor } from './peer-urls.ts'
import { requireEtcdStopped } from './running-etcd.ts'

const pollIntervalMs = 250
const statusTimeoutMs = 2000

/** Until its next snapshot, etcd's log still has the writes of keys that have been deleted. */
const v2KeysMessage =
  "etcd's data has keys of its API version 2, which an import would lose; start etcd again with " +
  '--enable-v2 --snapshot-count=1, copy what you need, and delete them with ' +
  'ETCDCTL_API=2 etcdctl rm --recursive; then put any key twice, so that etcd saves a snapshot'

interface ImportSettings extends ServeSettings {
  readonly walDir: string
  /** Whether this member continues without the others. */
  readonly isForced: boolean
  /** The addresses of `--listen-peer-urls`. */
  readonly listeners: readonly string[]
  readonly probes: EarlyProbes
}

/** An etcd member that is waiting for the import, and may be chosen to bootstrap the cluster. */
interface Candidate extends EtcdMember {
  readonly serverId: string
  /** Identifies the member's directory; null for this member, whose directory will be rewritten. */
  readonly incarnation: number | null
  readonly progress: EtcdProgress
}

/** The measures of an etcd member's progress, in the order of importance. */
const progressFields = ['etcdTerm', 'etcdIndex', 'etcdApplied', 'etcdRevision'] as const

type EtcdProgress = Readonly<Record<(typeof progressFields)[number], number>>

/** Imports etcd's data, if needed. Resolves when the imported directory belongs to a cluster. */
export async function importEtcd(settings: ImportSettings, log: ServerLog): Promise<void> {
  const { dataDir } = settings
  const into = importDirectoryIn(dataDir)
  if (classifyDirectory(dataDir) !== 'nothing')
    throw divergedHistoriesError(dataDir, `all other files of ${dataDir}`)
  if (classifyDirectory(into) !== 'nothing') {
    const source = compareWithSource(dataDir)
    if (source === 'same') return
    throw divergedHistoriesError(dataDir, into, source)
  }
  // The first process of a container ignores a signal without a handler.
  const stop = (): never => process.exit(0)
  process.on('SIGTERM', stop).on('SIGINT', stop)
  const lock = await lockDirectory(dataDir)
  const progress = new Progress(log, { onSlow: settings.probes.open })
  try {
    const source = fingerprintOf(dataDir)
    const etcd = await readDirectory(settings, progress)
    try {
      await participateInImport(etcd, source, settings, log)
    } finally {
      etcd.close()
    }
  } finally {
    progress.end()
    lock.release()
    process.off('SIGTERM', stop).off('SIGINT', stop)
  }
}

function divergedHistoriesError(
  dataDir: string,
  own: string,
  how: 'changed' | 'replaced' = 'changed',
): Error {
  const ofEtcd = join(dataDir, 'member')
  const problem =
    how === 'replaced'
      ? `${ofEtcd} was restored or replaced after its import, and Kontiki may have later changes`
      : `etcd has run in ${dataDir} after Kontiki, and each may have changes that the other lacks`
  return new Error(
    `${problem}; to import etcd's data, move ${own} away on all members; to continue with ` +
      `Kontiki's, move ${ofEtcd} away`,
  )
}

async function readDirectory(settings: ImportSettings, progress: Progress): Promise<EtcdDirectory> {
  const { dataDir, walDir, listen = '', tls, etcd: { quotaBytes, learnersMax } = {} } = settings
  await requireEtcdStopped([{ address: listen }], tls)
  try {
    return openEtcdDirectory(dataDir, walDir, {
      quotaBytes,
      learnersMax,
      onProgress: progress.report,
    })
  } catch (error) {
    throw new Error(
      `cannot import etcd's data in ${dataDir}: ${reasonFor(error)}; check --wal-dir, or start ` +
        'etcd again, and repair or remove this member',
    )
  }
}

async function participateInImport(
  etcd: EtcdDirectory,
  source: string,
  settings: ImportSettings,
  log: ServerLog,
): Promise<void> {
  const { id: name, dataDir, isForced, tls } = settings
  const listed = etcd.members.find(({ id }) => id === etcd.memberId)
  if (listed === undefined && !isForced) {
    throw new Error(`the member in ${dataDir} was removed; add it again, with an empty --data-dir`)
  }
  if (etcd.hasV2Keys) throw new Error(v2KeysMessage)
  const kept = etcd.members.filter((one) => one === listed || !isForced)
  checkAddresses(kept, log)
  await requireEtcdStopped(kept, tls)
  const [advertised] = readMembers(settings.servers).filter(({ id }) => id === name)
  const address = listed?.address ?? advertised?.address ?? ''
  const isLearner = listed?.isLearner === true && !isForced
  const into = importDirectoryIn(dataDir)
  const isResumed = compareWithSource(dataDir) === 'same'
  // When resuming, keep the earlier id: the member that bootstraps may already have recorded it,
  // together with this directory's incarnation.
  const waiting = isResumed && !isForced ? readMemberIdentity(into) : null
  const serverId = waiting?.id ?? name + tagOf(etcd.memberId.toString(16), !isLearner)
  const progress = {
    etcdTerm: etcd.last.term,
    etcdIndex: etcd.last.index,
    etcdApplied: etcd.appliedIndex,
    etcdRevision: etcd.revision,
  }
  const own = { id: etcd.memberId, name, address, isLearner, serverId, incarnation: null, progress }
  let members: readonly Candidate[] | null = [own]
  if (!isForced && etcd.members.length > 1) {
    if (!isResumed) {
      discardImport(into)
      prepareDirectory(into, own, dataDir, source)
    }
    members = await waitForOtherMembers(own, etcd, settings, log)
  }
  if (members === null) return
  await bootstrap(members, etcd, source, dataDir)
  const line = `imported the data of etcd up to entry ${etcd.last.index} into ${into}`
  log.write('info', 'import', line)
}

/** Throws before anything is imported if the new cluster could not use the address of a member. */
function checkAddresses(members: readonly EtcdMember[], log: ServerLog): void {
  for (const { id, name, address, otherAddresses } of members) {
    const member = `the member ${name || id.toString(16)}`
    if (hostAndPort(address) === null) {
      const remedy = 'start etcd again, and give it a URL with a port by etcdctl member update'
      throw new Error(`${member} has the peer address ${address}, which is not usable; ${remedy}`)
    }
    if (otherAddresses === undefined) continue
    log.write('warn', 'import', `${member} keeps only its first peer URL, at ${address}`)
  }
}

/** Returns all members if this one has the newest data; null once it has joined a new cluster. */
async function waitForOtherMembers(
  own: Candidate,
  etcd: EtcdDirectory,
  { dataDir, listeners, probes, tls }: ImportSettings,
  log: ServerLog,
): Promise<Candidate[] | null> {
  const others = etcd.members.filter(({ id }) => id !== own.id)
  const { server, machine } = await openStoreMember({
    id: own.serverId,
    servers: `${own.serverId}=${own.address}`,
    dataDir: importDirectoryIn(dataDir),
    join: true,
    tls,
    // The flags of etcd have their own warning about a port without TLS.
    insecure: true,
    listen: await listenerFor(own.address, listeners),
  })
  server.on('warning', ({ code, text }) => {
    if (code !== 'WAITING') log.write('warn', 'warning', text, { code })
  })
  // Publish this member's etcd progress in its status, through the state machine's figures.
  const etcdCluster = etcd.clusterId.toString(16)
  const describe = machine.describe.bind(machine)
  machine.describe = () => ({ ...describe(), ...own.progress, etcdCluster })
  const client = openClient({ servers: others.map(({ address }) => address), tls })
  let shown = ''
  try {
    while (server.status().cluster?.standing !== 'member') {
      const reports = await client.status({ timeoutMs: statusTimeoutMs })
      const statuses = reports.map(({ status }) => status)
      const waiting = others.flatMap((one, at) => candidateOf(one, statuses[at], etcdCluster) ?? [])
      const missing = others.filter((one) => !waiting.some(({ id }) => id === one.id))
      const [newest] = [own, ...waiting].sort(byProgress)
      if (missing.length === 0 && newest === own) return [own, ...waiting]
      const silent = others.filter((_, at) => statuses[at] === null)
      await requireEtcdStopped(silent, tls)
      const line = waitingLine(missing, newest as Candidate)
      if (line !== shown) log.write('info', 'import', line)
      shown = line
      probes.open()
      await delay(pollIntervalMs)
    }
    return null
  } finally {
    await Promise.all([client.close(), server.close()])
  }
}

/** Returns the member as a candidate if `status` shows that it waits for the import; else null. */
function candidateOf(
  member: EtcdMember,
  status: ServerStatus | null | undefined,
  etcdCluster: string,
): Candidate | null {
  if (status?.cluster?.standing !== 'joining' || idOf(status.id) !== member.id) return null
  if (status.machine.etcdCluster !== etcdCluster) return null
  const incarnation = Number(`0x${status.cluster.incarnation}`)
  const progress = status.machine as EtcdProgress
  return { ...member, serverId: status.id, incarnation, progress }
}

/** Orders voters first, then by newest data. It uses only reported values, so all members agree. */
function byProgress(a: Candidate, b: Candidate): number {
  const differences = progressFields.map((name) => b.progress[name] - a.progress[name])
  const voterFirst = Number(wantsVote(b.serverId)) - Number(wantsVote(a.serverId))
  return voterFirst || (differences.find(Boolean) ?? (a.id < b.id ? -1 : 1))
}

function waitingLine(missing: readonly EtcdMember[], newest: Candidate): string {
  if (missing.length === 0)
    return `${nameOf(newest.serverId)} has etcd's newest data, and imports it`
  const names = missing.map(({ id, name, address }) => `${name || id.toString(16)} at ${address}`)
  return (
    `the import of etcd's data needs all members, and waits for ${names.join(', ')}; ` +
    'the log of each shows whether it is importing, or why it has not started'
  )
}

/** Writes the directory of `members[0]` under a temporary name, and renames it when complete. */
async function bootstrap(
  members: readonly Candidate[],
  etcd: EtcdDirectory,
  source: string,
  dataDir: string,
): Promise<void> {
  const lastIndex = Math.max(etcd.last.index, etcd.appliedIndex)
  const ahead = members.find(({ progress }) => progress.etcdApplied > lastIndex)
  if (ahead !== undefined) {
    throw new Error(`the database of ${ahead.name} has changes that no log has; ${catchUpAdvice}`)
  }
  const content = etcd.content()
  const into = importDirectoryIn(dataDir)
  const path = `${into}.new`
  const [own] = members as [Candidate]
  discardImport(path)
  const dataBytes = folderBytes(join(dataDir, 'member', 'snap'))
  const directory = { flag: '--data-dir', path, serverId: own.serverId, dataBytes }
  await createDirectory(directory, async (log) => {
    const incarnation = incarnationOfLog(log.logId)
    const configuration = makeConfiguration(
      members.filter(({ isLearner }) => !isLearner).map((one) => one.serverId),
      null,
      members.filter(({ isLearner }) => isLearner).map((one) => one.serverId),
      new Map(members.map((one) => [one.serverId, one.address])),
      new Map(members.map((one) => [one.serverId, one.incarnation ?? incarnation])),
    )
    // Clients of etcd expect that the term does not decrease.
    const lastTerm = Math.max(1, etcd.last.term)
    const point = { lastIndex, lastTerm, configuration: encodeConfiguration(configuration) }
    await saveSnapshot(
      log,
      { currentTerm: lastTerm, votedFor: null, truncateFrom: null },
      point,
      content,
    )
    prepareDirectory(path, own, dataDir, source)
    return { clusterId: successorClusterId(etcd.clusterId), founders: null }
  })
  if (fingerprintOf(dataDir) !== source) throw new Error(`etcd still runs in ${dataDir}; stop it`)
  discardImport(into)
  retryWhileInUse(() => renameSync(path, into))
  await syncPath(dataDir)
}

function prepareDirectory(
  directory: string,
  own: Candidate,
  dataDir: string,
  source: string,
): void {
  writeMemberIdentity(directory, { id: own.serverId, address: own.address })
  markStore(directory)
  recordSource(directory, dataDir, source)
}

/** Removes an unfinished import. The fingerprint goes first, so that no leftovers are reused. */
function discardImport(directory: string): void {
  rmSync(join(directory, fingerprintFileName), { force: true })
  rmSync(directory, { recursive: true, force: true })
}
