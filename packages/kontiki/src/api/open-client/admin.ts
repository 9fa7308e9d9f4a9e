/**
 * `openAdmin`: changes and inspects a running cluster. Each operation is one call with a promise.
 * After a crash, any operator can repeat the call, which then continues from the current state.
 */

import { createHash, randomBytes } from 'node:crypto'
import { KontikiError } from '../../base/errors.ts'
import { invitationFor, joinTokenBytes } from '../../base/invitation.ts'
import { knownOptions, OptionError, plainText } from '../../base/options.ts'
import { plainAddress } from '../../base/server-address.ts'
import { noSpaceText } from '../../base/space.ts'
import {
  type ClientCore,
  checkTime,
  clientOptions,
  defaultClientOptions,
  type MembershipGoal,
  nextMembershipStep,
  planAddition,
} from '../../consensus/client/index.ts'
import type { ServerId } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { Member, MembersAnswer, SnapshotAnswer } from '../../consensus/wire/index.ts'
import {
  ask,
  type CallClock,
  call,
  checkFunction,
  checkSignal,
  Deadline,
  type GuideSettings,
  type NextStep,
  type OperationSettings,
  onAbort,
  operationOptions,
  planTransfer,
  requestSnapshot,
  StepRunner,
  snapshotTimeoutMs,
  type WaitStep,
} from '../calls/index.ts'
import { paceMethods, realClock } from '../runtime/index.ts'
import {
  channelsOf,
  checkName,
  type LoginSetting,
  parseAddress,
  parseSettings,
  type SecretSetting,
  type TlsSetting,
  tlsOf,
} from '../settings/index.ts'
import { type BackupSettings, takeBackup } from './backup.ts'
import { type ClusterLocation, ClusterLocator } from './discovering-client.ts'
import { saveBackup } from './save-backup.ts'

/** The settings of `openAdmin`. */
export interface AdminSettings extends ClusterLocation {
  /** The certificate of this client, if the servers use TLS. */
  readonly tls?: TlsSetting | undefined
  /** The secret, if the servers have one. */
  readonly secret?: SecretSetting | undefined
  /** The user, if a store has access control. Default: the name in the certificate. */
  readonly login?: LoginSetting | undefined
  /** Closes the object when the signal is aborted. */
  readonly signal?: AbortSignal | undefined
}

/** Settings of a membership change. */
export interface ChangeSettings extends GuideSettings {
  /**
   * Makes the change even if too few of the new voters respond to form a majority, or if the server
   * does not respond at its new address. Use it only if you are certain that they will respond.
   */
  readonly force?: boolean
}

/** Settings of `removeServer`. */
export interface RemoveSettings extends ChangeSettings {
  /**
   * Rejects the call if no member has this name when it starts. This detects mistyped names.
   * Default: false.
   */
  readonly known?: boolean
}

/** Settings of `addServer`. */
export interface AddSettings extends ChangeSettings {
  /**
   * Makes the server a voter. If false, it remains a learner, which replicates the log and has no
   * vote. Default: true.
   */
  readonly votes?: boolean
}

/**
 * Administration of a running cluster, returned by `openAdmin`.
 *
 * Methods that change the membership or the leader resolve with the resulting members.
 */
export interface Admin {
  /** Returns the members of the cluster and their state, as the leader sees them. */
  members(settings?: OperationSettings): Promise<MembersAnswer>
  /**
   * Adds a server that was started with `join: true`. It replicates the log as a learner first, and
   * becomes a voter once it has caught up.
   */
  addServer(id: ServerId, address: string, settings?: AddSettings): Promise<MembersAnswer>
  /**
   * Adds a learner that needs a token to join, and returns the token. Start the server with it as
   * `joinToken`, then call `addServer` or `replaceServer`. The token works for one data directory.
   *
   * @example
   * ```ts
   * const joinToken = await admin.inviteServer('d', '10.0.0.4:4000')
   * ```
   */
  inviteServer(id: ServerId, address: string, settings?: GuideSettings): Promise<string>
  /** Turns a learner into a voter. */
  promoteServer(id: ServerId, settings?: ChangeSettings): Promise<MembersAnswer>
  /**
   * Removes a server from the cluster. A leader transfers its leadership first. Succeeds if the
   * server is not a member, unless `known` is set.
   */
  removeServer(id: ServerId, settings?: RemoveSettings): Promise<MembersAnswer>
  /**
   * Records the new address of a member that has moved. Rejects unless the member responds at that
   * address, because the other servers could not reach it there. Nothing else changes.
   */
  updateServer(id: ServerId, address: string, settings?: ChangeSettings): Promise<MembersAnswer>
  /**
   * Replaces the member `old` by another server in one change, so that the number of voters never
   * drops.
   */
  replaceServer(
    old: ServerId,
    id: ServerId,
    address: string,
    settings?: ChangeSettings,
  ): Promise<MembersAnswer>
  /** Transfers the leadership to the given voter, or to the most up-to-date one if `to` is null. */
  transferLeadership(to: ServerId | null, settings?: GuideSettings): Promise<MembersAnswer>
  /**
   * Makes a member take a snapshot of everything it has applied, and trim its log. Resolves when
   * the snapshot is durable. A value of the form `host:port` is taken as the member's address,
   * which works even if the cluster has no leader. The default timeout is 60 s.
   */
  takeSnapshot(id: ServerId, settings?: OperationSettings): Promise<SnapshotAnswer>
  /**
   * Saves a consistent copy of the state, with every change that was completed before this call.
   * The cluster continues to work. `kontiki restore` creates a new cluster from the file.
   *
   * An earlier backup at the path is replaced only when the new one is complete and durable. Any
   * other file there is refused.
   *
   * @example
   * ```ts
   * await admin.backup('seats.backup')
   * ```
   */
  backup(file: string, settings?: BackupSettings): Promise<void>
  /** Returns the bytes of a backup, as for an upload. They are read only while you iterate. */
  backup(settings?: BackupSettings): AsyncGenerator<Uint8Array, void>
  /** Closes the connections. Operations in progress fail with the code `CLOSED`. */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/** The timeout of one attempt. It exceeds the default, because late requests are not resent. */
const attemptTimeoutMs = 2000

/**
 * Opens a connection for administration: adding and removing servers, transferring leadership,
 * taking snapshots. It connects when the first method is called.
 *
 * Throws an {@link OptionError} if a setting is invalid.
 *
 * @example
 * ```ts
 * const admin = openAdmin({ servers: '10.0.0.1:4000,10.0.0.2:4000,10.0.0.3:4000' })
 * await admin.addServer('d', '10.0.0.4:4000', { onProgress: console.log })
 * const { members } = await admin.members()
 * await admin.close()
 * ```
 */
export function openAdmin(settings: AdminSettings): Admin {
  return adminOverTcp(settings)
}

/** Carries out a membership change whose steps the caller plans. Returns the resulting members. */
export async function takeSteps(
  cluster: AdminSettings,
  next: NextStep,
  settings: GuideSettings,
): Promise<MembersAnswer> {
  const admin = adminOverTcp(cluster)
  try {
    return await admin.runSteps(next, settings)
  } finally {
    await admin.close()
  }
}

function adminOverTcp(given: AdminSettings): ClusterAdmin {
  const settings = parseSettings('openAdmin', given)
  const core = new ClusterLocator(settings).core({
    openChannel: channelsOf(tlsOf(settings), settings.login),
    options: clientOptions({ attemptTimeoutMs }),
  })
  return new ClusterAdmin(core, realClock, settings.signal)
}

export class ClusterAdmin implements Admin {
  readonly #core: ClientCore
  readonly #clock: CallClock
  readonly #timeoutMs = defaultClientOptions.timeoutMs
  #closed: Promise<void> | null = null
  readonly #removeAbortListener: () => void = () => {}

  static {
    paceMethods(ClusterAdmin.prototype, (self) => self.#clock)
  }

  constructor(core: ClientCore, clock: CallClock, signal?: AbortSignal) {
    this.#core = core
    this.#clock = clock
    this.#removeAbortListener = onAbort(signal, () => void this.close())
  }

  async members(settings: OperationSettings = {}): Promise<MembersAnswer> {
    const known = knownOptions('members', settings, operationOptions)
    const limits = Deadline.start(known, this.#clock, this.#timeoutMs).settings
    return ask(this.#core, { kind: 'members' }, ['members'], limits)
  }

  async addServer(id: ServerId, at: string, settings: AddSettings = {}): Promise<MembersAnswer> {
    const address = checkAddress(at)
    const { votes = true } = settings ?? {}
    return this.#reachGoal({ kind: 'add', id: checkName('id', id), address, votes }, settings)
  }

  async inviteServer(id: ServerId, at: string, settings: GuideSettings = {}): Promise<string> {
    const token = randomBytes(joinTokenBytes).toString('hex')
    const hash = (text: string): string => createHash('sha256').update(text).digest('hex')
    const steps = invite(checkName('id', id), checkAddress(at), invitationFor(token, hash))
    await this.runSteps(steps, settings)
    return token
  }

  async promoteServer(id: ServerId, settings?: ChangeSettings): Promise<MembersAnswer> {
    return this.#reachGoal({ kind: 'promote', id: checkName('id', id) }, settings)
  }

  async removeServer(id: ServerId, settings: RemoveSettings = {}): Promise<MembersAnswer> {
    const goal = { kind: 'remove', id: checkAnyName('id', id) } as const
    let isKnown = settings?.known !== true
    return this.runSteps((view) => {
      isKnown ||= view.members.some((member) => member.id === id)
      if (isKnown) return nextMembershipStep(goal, view, settings?.force === true)
      return { kind: 'refuse', why: notMemberText(id, view) }
    }, settings)
  }

  async updateServer(
    id: ServerId,
    at: string,
    settings: ChangeSettings = {},
  ): Promise<MembersAnswer> {
    const goal = { kind: 'update', id: checkAnyName('id', id), address: checkAddress(at) } as const
    const { force = false } = settings ?? {}
    return this.runSteps(async (view) => {
      const step = nextMembershipStep(goal, view, force)
      const why =
        step.kind === 'change' && !force ? await this.#reachabilityProblem(id, goal.address) : null
      return why === null ? step : { kind: 'refuse', why }
    }, settings)
  }

  async replaceServer(
    old: ServerId,
    id: ServerId,
    at: string,
    settings?: ChangeSettings,
  ): Promise<MembersAnswer> {
    const address = checkAddress(at)
    checkAnyName('old', old)
    return this.#reachGoal({ kind: 'replace', old, id: checkName('id', id), address }, settings)
  }

  async transferLeadership(
    to: ServerId | null,
    settings: GuideSettings = {},
  ): Promise<MembersAnswer> {
    if (to !== null) checkName('to', to)
    const steps = planTransfer(to, ({ leaderId, members }) => {
      if (to !== null && !members.some(({ id, part }) => id === to && part !== 'learner')) {
        return { kind: 'refuse', why: `${to} is not a voter, and cannot lead` }
      }
      const other = to ?? 'another voter'
      return { kind: 'transfer', what: `moves the leadership from ${leaderId} to ${other}`, to }
    })
    return this.runSteps(steps, settings)
  }

  async takeSnapshot(id: ServerId, settings: OperationSettings = {}): Promise<SnapshotAnswer> {
    const isAddress = /:\d+\W*$/.test(plainText(id))
    if (!isAddress) checkAnyName('id', id)
    const known = knownOptions('takeSnapshot', settings, operationOptions)
    const deadline = Deadline.start(known, this.#clock, snapshotTimeoutMs)
    const address = isAddress ? checkAddress(id) : await this.#addressOf(id, deadline)
    return requestSnapshot(this.#core, address, deadline).catch(async (error) => {
      const status = error.code === 'TIMEOUT' ? await this.#statusAt(address) : null
      if (status?.disk === 'full') error.message += `; ${noSpaceText(`${status.id}`, 'it', 0)}`
      throw error
    })
  }

  backup(file: string, settings?: BackupSettings): Promise<void>
  backup(settings?: BackupSettings): AsyncGenerator<Uint8Array, void>
  backup(
    first?: string | BackupSettings,
    settings?: BackupSettings,
  ): Promise<void> | AsyncGenerator<Uint8Array, void> {
    return typeof first === 'string' ? this.#saveBackup(first, settings) : this.#readBackup(first)
  }

  async #saveBackup(file: string, settings?: BackupSettings): Promise<void> {
    await saveBackup(file, this.#readBackup(settings))
  }

  #readBackup(settings: BackupSettings = {}): AsyncGenerator<Uint8Array, void> {
    const known = knownOptions('backup', settings, ['signal', 'onProgress'])
    checkSignal(known.signal)
    checkFunction('onProgress', known.onProgress ?? undefined)
    return takeBackup(this.#core, this, known, this.#clock)
  }

  close(): Promise<void> {
    this.#removeAbortListener()
    this.#closed ??= new Promise((resolve) => this.#core.close(resolve))
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #reachGoal(goal: MembershipGoal, settings: ChangeSettings = {}): Promise<MembersAnswer> {
    const { force = false } = settings ?? {}
    const remedy = `if it has lost its data, remove ${goal.id} first, and then add it again`
    const next = planAddition(goal, force, remedy)
    return this.runSteps(async (view) => {
      const step = next(view)
      const member = view.members.find(({ id }) => id === goal.id)
      if (member === undefined) return step
      if (step.kind === 'wait' && step.isListedButSilent === true) {
        // A script may repeat the call before it starts the server, so a stopped one is no error.
        const isEmpty = (await this.#statusOf(member))?.part === 'joining'
        return isEmpty ? step : { kind: 'done' }
      }
      if (step.kind !== 'change' || member.part !== 'learner') return step
      return (await this.#restoreWaitStep(member)) ?? step
    }, settings)
  }

  /** Asks the leader for the address of a member. */
  async #addressOf(id: ServerId, deadline: Deadline): Promise<string> {
    const view = await this.members(deadline.settings)
    const member = view.members.find((one) => one.id === id)
    if (member !== undefined) return member.movedTo ?? member.address
    throw new KontikiError('REFUSED', 'notApplied', notMemberText(id, view))
  }

  /** Asks a member for its status. Returns null if the member does not answer. */
  async #statusOf({ id, address, movedTo }: Member): Promise<Partial<ServerStatus> | null> {
    const status = await this.#statusAt(movedTo ?? address)
    return status?.id === id ? status : null
  }

  #statusAt(address: string): Promise<Partial<ServerStatus> | null> {
    return call(this.#core, 'status', {}, { address, timeoutMs: attemptTimeoutMs / 2 })
      .then(({ json }) => JSON.parse(json) as Partial<ServerStatus> | null)
      .catch(() => null)
  }

  /**
   * Returns a wait step if the learner is restoring a snapshot; otherwise null, also if the learner
   * is unreachable. It asks the learner itself, because the leader cannot see the restore.
   */
  async #restoreWaitStep(learner: Member): Promise<WaitStep | null> {
    const { id } = learner
    const status = await this.#statusOf(learner)
    if (status?.machine?.copying !== 'restoring') return null
    const { machine, snapshotFailure } = status
    const amount = Number(machine.copiedBytes)
    return {
      kind: 'wait',
      why: snapshotFailure ?? `${id} has unpacked ${amount} bytes of the snapshot`,
      hint: `run this command again to continue; until then ${id} stays a learner`,
      progress: { stage: 'restore', amount },
    }
  }

  /** Checks that the server responds at the address. Returns the problem, or null. */
  async #reachabilityProblem(id: ServerId, address: string): Promise<string | null> {
    const settings = { address, timeoutMs: attemptTimeoutMs }
    const found = await call(this.#core, 'status', {}, settings).then(
      ({ json }) => serverIdInStatus(json),
      () => null,
    )
    if (found === id) return null
    const who = found === null ? 'no server answers' : `server ${found} answers`
    const remedy = `start ${id} there first, or use force if the others can reach it there`
    return `${who} at ${address}; ${remedy}`
  }

  runSteps(next: NextStep, given: GuideSettings): Promise<MembersAnswer> {
    const settings = knownOptions<AddSettings & RemoveSettings>(
      'a change of the cluster',
      given,
      guideSettingNames,
    )
    if (settings.stallTimeoutMs !== undefined) checkTime('stallTimeoutMs', settings.stallTimeoutMs)
    checkFunction('onProgress', settings.onProgress ?? undefined)
    return new StepRunner(this.#core, this.#clock, next, settings).run()
  }
}

function notMemberText(id: ServerId, { members }: MembersAnswer): string {
  return `${id} is not a member: the members are ${members.map((one) => one.id).join(', ')}`
}

/** Returns the steps that add a learner with an invitation. */
function invite(id: ServerId, address: string, invitation: number): NextStep {
  let hasAsked = false
  return (view) => {
    if (!hasAsked && view.isSettled && view.members.some((member) => member.id === id)) {
      return { kind: 'refuse', why: `${id} is a member already; for a new token, remove it first` }
    }
    const step = nextMembershipStep({ kind: 'add', id, address, votes: false }, view, false)
    if (step.kind !== 'change') return step
    hasAsked = true
    return { ...step, question: { ...step.question, invited: { id, invitation } } }
  }
}

/** Returns the server's name from its status; null if there is none. */
function serverIdInStatus(json: string): ServerId | null {
  try {
    const { id } = JSON.parse(json) as { readonly id?: unknown }
    return typeof id === 'string' ? id : null
  } catch {
    return null
  }
}

function checkAddress(given: string): string {
  const address = plainAddress(plainText(given))
  const { port } = parseAddress('address', address)
  if (port > 0) return address
  throw new OptionError('address', `must have a port from 1 to 65535; ${address} has none`)
}

/** Accepts any non-empty name: a server to remove may have a name that is no longer valid. */
function checkAnyName(option: string, name: unknown): string {
  if (typeof name === 'string' && name !== '') return name
  throw new OptionError(option, `must be the name of a server; it is ${plainText(name)}`)
}

const guideSettingNames = [
  'timeoutMs',
  'stallTimeoutMs',
  'signal',
  'onProgress',
  'force',
  'votes',
  'known',
] as const
