/**
 * How `kontiki-etcd` determines its identity in a cluster. As in etcd, the flags `--initial-…` are
 * needed only at the first start. Later, the server's id and address are in a file of the data
 * directory, and the other members are in the log.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import type { MembersAnswer } from 'kontiki'
import type { NextStep } from 'kontiki/internal/api/calls/index.js'
import { takeSteps } from 'kontiki/internal/api/open-client/index.js'
import {
  lockDirectory,
  NodeDisk,
  readTextFile,
  requireComplete,
} from 'kontiki/internal/cluster/disk/index.js'
import { type MembershipStep, nextMembershipStep } from 'kontiki/internal/consensus/client/index.js'
import { inspectDirectory, writeIdentity } from 'kontiki/internal/consensus/storage/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { findStoreServer } from '../cli/arguments.ts'
import { reasonFor } from '../cli/errors.ts'
import { formerMembersName } from '../commands/backup.ts'
import { inspect } from '../commands/inspect.ts'
import { configurationIn } from '../commands/recovery-plan.ts'
import { nameOf, readMembers, wantsVote } from '../etcd/index.ts'
import { ServerLog } from '../service/log.ts'
import { EarlyProbes } from '../service/probes.ts'
import { serve } from '../service/run.ts'
import type { ServeSettings } from '../service/settings.ts'
import {
  classifyDirectory,
  hasEtcdFiles,
  type MemberIdentity,
  ownDirectoryIn,
  readMemberIdentity,
  readServerId,
  writeMemberIdentity,
} from './data-directory.ts'
import { discoveryFlags } from './flag-table.ts'
import { forceNewCluster, forceNewClusterWarning } from './force-new-cluster.ts'
import { importEtcd } from './import.ts'
import { connectAddress, findEndpoint, isOutdatedAddress, listenerFor } from './peer-urls.ts'
import { requireEtcdStopped } from './running-etcd.ts'
import { advertisedAddresses, initialMembers, peerListeners } from './settings.ts'
import { promoteUntilVoter } from './take-vote.ts'
import { isOn, listOf } from './tls.ts'

type Flags = ReadonlyMap<string, string>

/** How long a new server looks for the leader of its cluster. */
const joinTimeoutMs = 30_000

/** How long a removed server keeps running, so that it can answer the removal request. */
const stopAfterRemovalMs = 2000

/** Runs the server. */
export async function startMember(given: ServeSettings, flags: Flags): Promise<void> {
  // Check this first: the steps below change the directory, and may change a cluster's members.
  requireComplete(given.dataDir)
  const log = new ServerLog(given.logFormat, given.id, given.logLevel)
  const isForced = isOn(flags, 'force-new-cluster')
  const probes = new EarlyProbes(given)
  const listeners = peerListeners(flags)
  if (hasEtcdFiles(given.dataDir)) {
    const walDir = flags.get('wal-dir') || join(given.dataDir, 'member', 'wal')
    await importEtcd({ ...given, walDir, isForced, listeners, probes }, log)
  }
  const dataDir = ownDirectoryIn(given.dataDir)
  const content = classifyDirectory(dataDir)
  const settings = {
    ...(content === 'backup' ? bootstrapSettingsOf(given, flags, log) : given),
    dataDir,
  }
  const { id: name } = settings
  const servers = readMembers(settings.servers)
  const { address } = findStoreServer(servers, name)
  const others = servers.filter(({ id }) => id !== name)
  let known = readMemberIdentity(dataDir)
  if (content === 'member') known ??= await identityInLog(dataDir, address)
  else await requireEtcdStopped(others, settings.tls)
  if (known === null && settings.join === true) {
    known = await claimMember(settings, address, flags)
    await renameBlankLog(dataDir, name, known.id)
    writeMemberIdentity(dataDir, known)
  }
  const place = known === null ? { id: name, address } : await withCurrentAddress(known, flags, log)
  if (!hasName(place, name)) checkNameMismatch(place, settings, flags, log)
  if (isForced && content === 'member')
    await forceNewCluster(dataDir, place.address, listeners, log)
  if (isForced && content === 'nothing') {
    log.write('warn', 'flags', `--force-new-cluster has no effect: ${dataDir} has no data`)
  }
  const alone = {
    id: place.id,
    servers: `${place.id}=${place.address}`,
    bootstrap: false,
    join: true,
  }
  // Store the identity only when ready. Until then, a restart needs the list of initial members.
  const onReady = (): void => {
    if (readMemberIdentity(dataDir)?.address !== place.address) writeMemberIdentity(dataDir, place)
  }
  const listen = await listenerFor(place.address, listeners)
  // The advertised address may be outdated, but TLS needs it: the certificate may name no other.
  const ownAddress = settings.tls === undefined ? connectAddress(listen) : place.address
  const etcd = { ...settings.etcd, ownAddress }
  const own = { ...(known === null ? {} : alone), listen, etcd, onReady, stopAfterRemovalMs }
  const member = await serve({ ...settings, ...own }, probes)
  member.server.on('removed', () => writeMemberIdentity(dataDir, { ...place, isRemoved: true }))
  if (!wantsVote(place.id)) return
  const ofMember = new ServerLog(settings.logFormat, place.id, settings.logLevel)
  await promoteUntilVoter(
    () => member.server.status(),
    () => promote(member, { ...settings, etcd }, ofMember),
  )
}

/**
 * Returns the settings with which a restored directory bootstraps its cluster. `--initial-cluster`
 * lacks the members that joined after this one. So if every server in that flag is in the backup,
 * all of the backup's members become initial members.
 */
function bootstrapSettingsOf(settings: ServeSettings, flags: Flags, log: ServerLog): ServeSettings {
  const listed = readMembers(settings.servers).map(({ id, address }) => `${id}=${address}`)
  const path = join(settings.dataDir, formerMembersName)
  const former = existsSync(path) ? readTextFile(path).trim().split('\n') : []
  let founders = listed
  if (isOn(flags, 'force-new-cluster')) {
    founders = listed.filter((one) => one.startsWith(`${settings.id}=`))
    log.write('warn', 'flags', forceNewClusterWarning('the other members of the backup'))
  } else if (!listed.every((one) => former.includes(one))) {
    const discovery = discoveryFlags.find((name) => isOn(flags, name))
    if (discovery !== undefined)
      throw new Error(`--${discovery} is not supported; list the servers in --initial-cluster`)
  } else if (former.length > listed.length) {
    founders = former
    const line = `the new cluster has all members of the backup, ${former.join(', ')}`
    log.write('warn', 'flags', `${line}; for only those of --initial-cluster, delete ${path}`)
  }
  return { ...settings, servers: founders.join(','), bootstrap: true, join: false }
}

/** Returns the id and address of a member whose directory another program has written. */
async function identityInLog(dataDir: string, listed: string): Promise<MemberIdentity | null> {
  const id = readServerId(dataDir)
  if (id === null) return null
  const configuration = configurationIn(await inspect(dataDir, 'refuse'))
  return { id, address: configuration?.addresses.get(id) ?? listed }
}

/**
 * Returns the identity with its current address. An advertised address replaces the stored one,
 * unless both are the same endpoint, or the flag is outdated (etcd ignores it once it has data).
 */
async function withCurrentAddress(
  place: MemberIdentity,
  flags: Flags,
  log: ServerLog,
): Promise<MemberIdentity> {
  const advertised = advertisedAddresses(flags)
  const [address] = advertised
  if (address === undefined || (await findEndpoint(advertised, [place.address]))) return place
  if (!(await isOutdatedAddress(address, place.address, peerListeners(flags))))
    return { ...place, address }
  const line = `this member keeps the address ${place.address} of its data`
  log.write('warn', 'flags', `${line}, despite --initial-advertise-peer-urls`)
  return place
}

function hasName({ id }: MemberIdentity, name: string): boolean {
  return nameOf(id) === name || id === name
}

/** Accepts another `--name`, as etcd does, but warns. Throws if the data is another member's. */
function checkNameMismatch(
  place: MemberIdentity,
  given: ServeSettings,
  flags: Flags,
  log: ServerLog,
): void {
  const name = nameOf(place.id)
  const urls = listOf(flags.get('initial-cluster')).filter((one) => one.startsWith(`${name}=`))
  if (urls.length > 0 && !urls.some((url) => url.includes(`//${place.address}`))) {
    throw new Error(`${given.dataDir} belongs to another server; use --name ${name}`)
  }
  const line = `this member keeps the name ${name} of its data, despite --name ${given.id}`
  log.write('warn', 'flags', line)
}

/** Whether a data directory is that of the server with this name. */
export function belongsTo(dataDir: string, name: string): boolean {
  try {
    const place = readMemberIdentity(ownDirectoryIn(dataDir))
    return place !== null && hasName(place, name)
  } catch {
    return false
  }
}

/**
 * Sets the server id of an empty log to `serverId`. An earlier start without
 * `--initial-cluster-state existing` may have created the log under the name without its tag.
 */
async function renameBlankLog(dataDir: string, name: string, serverId: string): Promise<void> {
  if (!existsSync(join(dataDir, 'identity.json'))) return
  const lock = await lockDirectory(dataDir)
  try {
    const disk = new NodeDisk(dataDir)
    const { identity, log } = inspectDirectory(disk, crc32)
    const isBlank = log.value?.currentTerm === 0 && log.value.lastIndex === 0
    if (!isBlank || identity.value?.serverId !== name) return
    writeIdentity(disk, { serverId, servers: [] }, identity.value.logId, crc32)
  } finally {
    lock.release()
  }
}

/** Finds the member that was added with this server's address, and gives it this server's name. */
async function claimMember(
  { id: name, tls }: ServeSettings,
  listed: string,
  flags: Flags,
): Promise<MemberIdentity> {
  const urls = initialMembers(flags)
  const own = urls.flatMap((one) => (one.name === name ? one.address : []))
  const others = [...new Set(urls.flatMap((one) => (one.name === name ? [] : one.address)))]
  if (others.length === 0) {
    throw new Error('--initial-cluster must contain the other members, to join their cluster')
  }
  const step = (next: NextStep) => {
    return takeSteps({ servers: others, tls }, next, { timeoutMs: joinTimeoutMs })
  }
  try {
    const added = (await step(() => ({ kind: 'done' }))).members.map((one) => one.address)
    const address = (await findEndpoint(added, own)) ?? listed
    const scheme = tls ? 'https' : 'http'
    const { members } = await step((view) => nextRenameStep(view, name, address, scheme))
    return { id: members.find((one) => one.address === address)?.id ?? name, address }
  } catch (error) {
    throw new Error(`cannot join the cluster of --initial-cluster: ${reasonFor(error)}`)
  }
}

function nextRenameStep(
  view: MembersAnswer,
  name: string,
  address: string,
  scheme: string,
): MembershipStep {
  if (!view.isSettled) return { kind: 'wait', why: 'the members are changing', hint: 'try again' }
  const add = `etcdctl member add ${name} --peer-urls ${scheme}://${address}`
  const own = view.members.find((one) => one.address === address)
  if (own === undefined) throw new Error(`no member has the address ${address}; run: ${add}`)
  if (own.part === 'learner' && nameOf(own.id) === name) return { kind: 'done' }
  if (nameOf(own.id) !== '') {
    throw new Error(
      `the member at ${address} has started with other data; remove it, and run: ${add}`,
    )
  }
  const members = view.members.map((one) => (one === own ? { ...one, id: name + one.id } : one))
  const question = {
    kind: 'change',
    basedOn: view.index,
    voters: members.filter(({ part }) => part === 'voter').map(({ id }) => id),
    learners: members.filter(({ part }) => part === 'learner').map(({ id }) => id),
    addresses: Object.fromEntries(members.map((one) => [one.id, one.address])),
    force: false,
  } as const
  return { kind: 'change', what: `names the member at ${address}`, question }
}

/** Asks the leader to promote this server to a voter, and logs a failure. */
async function promote(
  { server, guard }: RunningStore,
  { tls, etcd }: ServeSettings,
  log: ServerLog,
): Promise<void> {
  const next: NextStep = (view) =>
    nextMembershipStep({ kind: 'promote', id: server.id }, view, false)
  const cluster = { servers: etcd?.ownAddress ?? server.address, tls, login: guard.memberProof }
  await takeSteps(cluster, next, {}).catch((error) => {
    log.write('warn', 'vote', `this server has no vote yet: ${reasonFor(error)}`)
  })
}
