/**
 * Moves a stopped cluster of etcd into Kontiki. Each member first waits to be added to a cluster,
 * and shows in its status where its log of etcd ends. The voter with the most up-to-date log has
 * every committed entry (§3.6.1). It creates the cluster from its data, and the others receive that
 * as a snapshot. See docs/decisions/0026-the-newest-member-of-etcd-founds-the-cluster.md.
 */
import { existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { openClient, type ServerStatus } from 'kontiki'
import { lockDirectory, NodeDisk, readTextFile } from 'kontiki/internal/disk'
import { encodeConfiguration, makeConfiguration } from 'kontiki/internal/raft'
import { incarnationOfLog } from 'kontiki/internal/storage'
import { markStore, openStoreMember } from 'kontiki/internal/store-api'
import { readServers } from '../cli/arguments.ts'
import { reasonFor } from '../cli/errors.ts'
import { syncDirectory } from '../commands/backup.ts'
import { createDirectory, saveSnapshot } from '../commands/new-directory.ts'
import { idOf, nameOf, tagOf, wantsVote } from '../etcd/index.ts'
import {
  catchUp,
  type EtcdDirectory,
  type EtcdMember,
  fingerprintOf,
  openEtcdDirectory,
} from '../etcd-data/index.ts'
import type { ServerLog } from '../service/log.ts'
import type { ServeSettings } from '../service/settings.ts'
import { contentOf, importedIn, readPlace, sourceName, writePlace } from './data-directory.ts'
import { successorOf } from './force-new-cluster.ts'
import { refuseBesideEtcd } from './running-etcd.ts'

const lookIntervalMs = 250
const statusTimeoutMs = 2000

export interface ImportSettings extends ServeSettings {
  readonly walDir: string
  /** Whether this member continues without the others. */
  readonly isForced: boolean
}

/** A member of etcd that waits for the import. */
interface Candidate extends EtcdMember {
  readonly serverId: string
  /** Null for this member, whose directory is written again. */
  readonly incarnation: number | null
  readonly progress: Progress
}

/** How far a member of etcd has come, in the order of importance. */
const progressNames = ['etcdTerm', 'etcdIndex', 'etcdApplied', 'etcdRevision'] as const

type Progress = Readonly<Record<(typeof progressNames)[number], number>>

/** Resolves when the directory for Kontiki beside etcd's files belongs to a cluster. */
export async function importEtcd(settings: ImportSettings, log: ServerLog): Promise<void> {
  const { dataDir } = settings
  const into = importedIn(dataDir)
  if (contentOf(dataDir) !== 'nothing') throw twoHistories(dataDir, `all other files of ${dataDir}`)
  if (contentOf(into) !== 'nothing') {
    if (sourceOf(into) !== fingerprintOf(dataDir)) throw twoHistories(dataDir, into)
    return
  }
  // The first process of a container ignores a signal without a handler.
  const stop = (): never => process.exit(0)
  process.on('SIGTERM', stop).on('SIGINT', stop)
  const lock = await lockDirectory(dataDir)
  try {
    const source = fingerprintOf(dataDir)
    const etcd = await readDirectory(settings)
    try {
      await takePart(etcd, source, settings, log)
    } finally {
      etcd.close()
    }
  } finally {
    lock.release()
    process.off('SIGTERM', stop).off('SIGINT', stop)
  }
}

function twoHistories(dataDir: string, own: string): Error {
  return new Error(
    `etcd has run in ${dataDir} after Kontiki, and each may have changes that the other lacks; ` +
      `to import etcd's data, move ${own} away on all members; to continue with Kontiki's, move ` +
      `${join(dataDir, 'member')} away`,
  )
}

async function readDirectory(settings: ImportSettings): Promise<EtcdDirectory> {
  const { dataDir, walDir, listen = '', tls } = settings
  await refuseBesideEtcd([{ address: listen }], tls)
  try {
    return openEtcdDirectory(dataDir, walDir)
  } catch (error) {
    throw new Error(
      `cannot import etcd's data in ${dataDir}: ${reasonFor(error)}; check --wal-dir, or start ` +
        'etcd again, and repair or remove this member',
    )
  }
}

async function takePart(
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
  await refuseBesideEtcd(
    etcd.members.filter((one) => one === listed || !isForced),
    tls,
  )
  const [advertised] = readServers(settings.servers).filter(({ id }) => id === name)
  const address = listed?.address ?? advertised?.address ?? ''
  const isLearner = listed?.isLearner === true && !isForced
  const into = importedIn(dataDir)
  const isResumed = sourceOf(into) === source
  // The founder may have recorded the id and the directory with which this member has waited.
  const waiting = isResumed && !isForced ? readPlace(into) : null
  const serverId = waiting?.id ?? name + tagOf(etcd.memberId.toString(16), !isLearner)
  const progress = {
    etcdTerm: etcd.last.term,
    etcdIndex: etcd.last.index,
    etcdApplied: etcd.appliedIndex,
    etcdRevision: etcd.revision,
  }
  const own = { id: etcd.memberId, name, address, isLearner, serverId, incarnation: null, progress }
  if (etcd.hasOldKeys) log.write('warn', 'import', "keys of etcd's API version 2 are not imported")
  let members: readonly Candidate[] | null = [own]
  if (!isForced && etcd.members.length > 1) {
    if (!isResumed) {
      discard(into)
      prepare(into, own, source)
    }
    members = await waitForOthers(own, etcd, settings, log)
  }
  if (members === null) return
  await found(members, etcd, source, dataDir)
  const line = `imported the data of etcd up to entry ${etcd.last.index} into ${into}`
  log.write('info', 'import', line)
}

/** Returns all members if this one is the newest, or null when it has joined the newest. */
async function waitForOthers(
  own: Candidate,
  etcd: EtcdDirectory,
  { dataDir, listen, tls }: ImportSettings,
  log: ServerLog,
): Promise<Candidate[] | null> {
  const others = etcd.members.filter(({ id }) => id !== own.id)
  const { server, machine } = await openStoreMember({
    id: own.serverId,
    servers: `${own.serverId}=${own.address}`,
    dataDir: importedIn(dataDir),
    join: true,
    tls,
    ...(listen !== undefined && { listen }),
  })
  server.on('warning', ({ code, text }) => {
    if (code !== 'WAITING') log.write('warn', 'warning', text, { code })
  })
  // The status of a server includes the numbers with which its machine describes itself.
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
      await refuseBesideEtcd(silent, tls)
      const line = waitingLine(missing, newest as Candidate)
      if (line !== shown) log.write('info', 'import', line)
      shown = line
      await delay(lookIntervalMs)
    }
    return null
  } finally {
    await Promise.all([client.close(), server.close()])
  }
}

/** Returns null unless the status is that of the member, while it waits for the import. */
function candidateOf(
  member: EtcdMember,
  status: ServerStatus | null | undefined,
  etcdCluster: string,
): Candidate | null {
  if (status?.cluster?.standing !== 'joining' || idOf(status.id) !== member.id) return null
  if (status.machine.etcdCluster !== etcdCluster) return null
  const incarnation = Number(`0x${status.cluster.incarnation}`)
  const progress = status.machine as Progress
  return { ...member, serverId: status.id, incarnation, progress }
}

/** The newest comes first. All members get the same order, so it uses only what each reports. */
function byProgress(a: Candidate, b: Candidate): number {
  const differences = progressNames.map((name) => b.progress[name] - a.progress[name])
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

/** Writes the directory of the first of the members. It gets its name when it is complete. */
async function found(
  members: readonly Candidate[],
  etcd: EtcdDirectory,
  source: string,
  dataDir: string,
): Promise<void> {
  const lastIndex = Math.max(etcd.last.index, etcd.appliedIndex)
  const ahead = members.find(({ progress }) => progress.etcdApplied > lastIndex)
  if (ahead !== undefined) {
    throw new Error(`the database of ${ahead.name} has changes that no log has; ${catchUp}`)
  }
  const content = etcd.content()
  const into = importedIn(dataDir)
  const path = `${into}.new`
  const [own] = members as [Candidate]
  discard(path)
  await createDirectory({ flag: '--data-dir', path, serverId: own.serverId }, async (log) => {
    const incarnation = incarnationOfLog(log.logId)
    const configuration = makeConfiguration(
      members.filter(({ isLearner }) => !isLearner).map((one) => one.serverId),
      null,
      members.filter(({ isLearner }) => isLearner).map((one) => one.serverId),
      new Map(members.map((one) => [one.serverId, one.address])),
      new Map(members.map((one) => [one.serverId, one.incarnation ?? incarnation])),
    )
    // Clients of etcd expect that the term does not fall.
    const lastTerm = Math.max(1, etcd.last.term)
    const point = { lastIndex, lastTerm, configuration: encodeConfiguration(configuration) }
    await saveSnapshot(
      log,
      { currentTerm: lastTerm, votedFor: null, truncateFrom: null },
      point,
      content,
    )
    prepare(path, own, source)
    return { clusterId: successorOf(etcd.clusterId), founders: null }
  })
  if (fingerprintOf(dataDir) !== source) throw new Error(`etcd still runs in ${dataDir}; stop it`)
  discard(into)
  renameSync(path, into)
  await syncDirectory(dataDir)
}

function sourceOf(directory: string): string | null {
  const path = join(directory, sourceName)
  return existsSync(path) ? readTextFile(path) : null
}

function prepare(directory: string, { serverId, address }: Candidate, source: string): void {
  const disk = new NodeDisk(directory)
  writePlace(directory, { id: serverId, address })
  markStore(directory)
  disk.create(sourceName, Buffer.from(source), source.length)
}

/** Removes a directory that belongs to no cluster. Without its source, a rest is not used again. */
function discard(directory: string): void {
  rmSync(join(directory, sourceName), { force: true })
  rmSync(directory, { recursive: true, force: true })
}
