/**
 * How `kontiki-etcd` finds its place in a cluster. As in etcd, the flags `--initial-…` are needed
 * only at the first start. Later, the server's id and address are in a file of the data directory,
 * and the other members are in the log.
 */
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import type { MembersAnswer } from 'kontiki'
import { type MembershipStep, nextMembershipStep } from 'kontiki/internal/client'
import { lockDirectory, NodeDisk, readTextFile } from 'kontiki/internal/disk'
import { type NextStep, takeSteps } from 'kontiki/internal/library'
import { inspectDirectory, writeIdentity } from 'kontiki/internal/storage'
import type { RunningStore } from 'kontiki/internal/store-api'
import { findStoreServer, readServers } from '../cli/arguments.ts'
import { reasonFor, systemReason } from '../cli/errors.ts'
import { nameOf, wantsVote } from '../etcd/index.ts'
import { ServerLog } from '../service/log.ts'
import { serve } from '../service/run.ts'
import type { ServeSettings } from '../service/settings.ts'

/** The id of a server in the configuration of Raft, and where the other servers reach it. */
interface OwnPlace {
  readonly id: string
  readonly address: string
  readonly isRemoved?: true
}

const fileName = 'etcd-member.json'

/** How long a new server looks for the leader of its cluster. */
const joinTimeoutMs = 30_000

/** The pause after a failed attempt to take the vote. */
const voteRetryMs = 1000

/** A removed server has this time to answer the request that has removed it. */
const stopAfterRemovalMs = 2000

/** Runs the server. `advertised` replaces the stored address of a server that has moved. */
export async function startMember(
  settings: ServeSettings,
  advertised: string | null,
): Promise<void> {
  const { id: name, dataDir } = settings
  const { address } = findStoreServer(readServers(settings.servers), name)
  let known = readPlace(dataDir, name)
  if (known === null && settings.join === true && !existsSync(join(dataDir, 'cluster.json'))) {
    known = { id: await claimMember(settings, address), address }
    await renameBlankLog(dataDir, name, known.id)
    writePlace(dataDir, known)
  }
  const place =
    known === null ? { id: name, address } : { ...known, address: advertised ?? known.address }
  const alone = {
    id: place.id,
    servers: `${place.id}=${place.address}`,
    bootstrap: false,
    join: true,
  }
  // Until the cluster exists, a founder needs the list of the others.
  const onReady = (): void => {
    if (known?.address !== place.address) writePlace(dataDir, place)
  }
  const own = { ...(known === null ? {} : alone), onReady, stopAfterRemovalMs }
  const member = await serve({ ...settings, ...own })
  member.server.on('removed', () => writePlace(dataDir, { ...place, isRemoved: true }))
  if (!wantsVote(place.id)) return
  await takeVote(member, settings, new ServerLog(settings.logFormat, place.id, settings.logLevel))
}

/** Whether a data directory is that of the server with this name. */
export function belongsTo(dataDir: string, name: string): boolean {
  try {
    return readPlace(dataDir, name) !== null
  } catch {
    return false
  }
}

function readPlace(dataDir: string, name: string): OwnPlace | null {
  const path = join(dataDir, fileName)
  if (!existsSync(path)) return null
  let place: Partial<OwnPlace> | null = null
  try {
    place = JSON.parse(readTextFile(path)) as Partial<OwnPlace> | null
  } catch {
    // The error is reported below.
  }
  const { id, address, isRemoved } = place ?? {}
  if (isRemoved) {
    throw new Error(`the member in ${dataDir} was removed; add it again, with an empty --data-dir`)
  }
  if (typeof id !== 'string' || typeof address !== 'string') {
    throw new Error(`cannot read ${path}; it needs the "id" and "address" of kontiki member list`)
  }
  if (nameOf(id) === name || id === name) return { id, address }
  throw new Error(`${dataDir} belongs to another server; use --name ${nameOf(id)}`)
}

function writePlace(dataDir: string, place: OwnPlace): void {
  const path = join(dataDir, fileName)
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 })
    writeFileSync(`${path}.new`, `${JSON.stringify(place)}\n`, { mode: 0o600, flush: true })
    renameSync(`${path}.new`, path)
  } catch (error) {
    throw new Error(`cannot write ${path}: ${systemReason(error)}`)
  }
}

/**
 * Changes the server's id in a directory from a start without `--initial-cluster-state existing`.
 * That start has created a log for the name without a tag, but has saved nothing in it.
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

/** Gives this server's name to the member that was added with its address. Returns its id. */
async function claimMember(
  { id: name, servers, tls }: ServeSettings,
  address: string,
): Promise<string> {
  const others = readServers(servers).flatMap((one) => (one.id === name ? [] : [one.address]))
  if (others.length === 0) {
    throw new Error('--initial-cluster must contain the other members, to join their cluster')
  }
  try {
    const next: NextStep = (view) => namingStep(view, name, address, tls ? 'https' : 'http')
    const { members } = await takeSteps({ servers: others, tls }, next, {
      timeoutMs: joinTimeoutMs,
    })
    return members.find((one) => one.address === address)?.id ?? name
  } catch (error) {
    throw new Error(`cannot join the cluster of --initial-cluster: ${reasonFor(error)}`)
  }
}

function namingStep(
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
  // Throws if the name is too long with its tag.
  readServers(`${name}${own.id}=${address}`)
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

/** Resolves when the server is a voter, or is removed. After a crash, the next start continues. */
async function takeVote(
  { server, guard }: RunningStore,
  { tls }: ServeSettings,
  log: ServerLog,
): Promise<void> {
  const next: NextStep = (view) =>
    nextMembershipStep({ kind: 'promote', id: server.id }, view, false)
  const cluster = { servers: server.address, tls, login: guard.memberProof }
  while (['joining', 'learner'].includes(server.status().part)) {
    await takeSteps(cluster, next, {}).catch((error) => {
      log.write('warn', 'vote', `this server has no vote yet: ${reasonFor(error)}`)
    })
    await delay(voteRetryMs)
  }
}
