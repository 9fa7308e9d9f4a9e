/**
 * The "ledger", an on-disk state machine that runs alone or beside the store, and its clients. Each
 * command must be executed once, at the same position and with the same version on all servers. In
 * the end, all members must have all commands, and no snapshot may copy the files.
 */

import { defineDiskMachine } from 'kontiki/internal/api/machines/index.js'
import { broken } from 'kontiki/internal/base/assert.js'
import { concatBytes, noBytes } from 'kontiki/internal/base/bytes.js'
import type { ClientCore, RequestResult } from 'kontiki/internal/consensus/client/index.js'
import {
  featuresOfMachine,
  lostFiles,
  runnerOf,
} from 'kontiki/internal/consensus/state-machine/index.js'
import { clientRequest } from 'kontiki/internal/consensus/wire/index.js'
import { machinePrefix, memberMachine } from 'kontiki/internal/store/open-store/index.js'
import type { CrashKind } from '../disk/disk.ts'
import { SimFolders } from '../disk/folders.ts'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import type { ClusterProcess } from '../time/process.ts'
import { bytesOfNumber, LedgerFiles, numberIn } from './ledger-files.ts'

/** The name of the additional state machine. */
const machineName = 'ledger'

/** The maximum size of a snapshot without the ledger's files: only sessions and features. */
const snapshotBaseBytes = 500

/** Returns the version of the ledger that a server uses; 0 if there is none. */
export function activeVersion(
  { options: { hasStore } }: HostWorld,
  { running }: WorldServer,
): number {
  const active = running?.parts.plan.machine.features?.active ?? null
  if (active === null) return 0
  if (!hasStore) return active.version
  if (!versionByFeatures.has(active))
    versionByFeatures.set(active, featuresOfMachine(machineName, active)?.version ?? 0)
  return versionByFeatures.get(active) as number
}

/** Caches the ledger's version for each set of active features. It is read after every event. */
const versionByFeatures = new WeakMap<object, number>()

export class Ledger extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('ledger')
  readonly #folders = this.world.servers.map(
    ({ disk }) => new SimFolders(disk, () => new LedgerFiles(disk)),
  )
  /** The prefix that routes a request to the ledger; empty if the servers have no store. */
  readonly #prefix = this.world.options.hasStore ? machinePrefix(machineName) : noBytes
  /** For each executed serial number: its position from 1, and the version that executed it. */
  readonly #executionsBySerial = new Map<number, { place: number; version: number }>()
  /** Whether the run has an upgrade whose new version has not executed a command yet. */
  #awaitsNewVersion = this.world.options.hasUpgrade
  readonly #reportedAsNotApplied: number[] = []
  #lastSerial = 0
  #unansweredCount = 0
  #acknowledgedPosition = 0

  parts(server: WorldServer, parts: GivenParts, process: ClusterProcess): GivenParts {
    const { marks, options } = this.world
    const open = (): never => broken('the simulator opens the files itself')
    const ledger = defineDiskMachine({ version: server.version, open })
    const machine = options.hasStore ? memberMachine({ [machineName]: ledger }) : ledger.create()
    const [runner] = runnerOf(machine).diskRunners().values()
    const schedule = (delayMs: number, callback: () => void) => process.after(delayMs, callback)
    const snapshotIndex = parts.data.snapshots.latest?.lastIndex ?? 0
    if (this.filesOf(server).stored.index > snapshotIndex) marks.hit('results on disk replayed')
    const machineFiles = this.#foldersOf(server).open({
      machine: runnerOf(machine),
      data: parts.data,
      schedule,
      open: (files, adapt) => {
        const port = files.port({
          schedule,
          added: (serial, version) => this.#checkExecution(server, files, serial, version),
          restored: () => marks.hit('files on disk installed from a snapshot'),
        })
        runner?.open(adapt(port), files.stored)
      },
      check: (_, isDeleted) => {
        if (isDeleted) throw lostFiles('were deleted')
      },
      suspended: () => {
        this.world.faults.addOutage(server.name, 'machineRepair')
        marks.hit('files on disk replaced after damage')
      },
      quarantining: () => this.#requireOtherIntactCopy(server),
    })
    return { ...parts, plan: { ...parts.plan, machine }, data: { ...parts.data, machineFiles } }
  }

  /** Deletes a server's files. A running process still has them open. */
  loseFiles(server: WorldServer): void {
    server.recordDamage()
    this.#foldersOf(server).lose()
  }

  ended(server: WorldServer, kind: CrashKind): void {
    if (kind !== 'power' || this.filesOf(server).losePower() === 0) return
    this.world.marks.hit('batches on disk lost')
  }

  warned(_: WorldServer, code: string, text: string): void {
    if (code !== 'DISK_FULL' || !text.includes('state machine')) return
    this.world.marks.hit('batch on disk found no space')
  }

  begin(): void {
    const { world } = this
    const options = { attemptTimeoutMs: 150, backoffMostMs: 100, timeoutMs: 3000 }
    if (world.options.kind !== 'onDisk') this.#runClient(world.createClient('d1'), 1500)
    else for (const name of ['d1', 'd2']) this.#runClient(world.createClient(name, options), 200)
  }

  pending(): string | null {
    if (this.#awaitsNewVersion) return 'version 2 has executed no command'
    if (this.#unansweredCount > 0)
      return `${this.#unansweredCount} requests to the ledger are unanswered`
    const { deployment, options } = this.world
    const { size } = this.#executionsBySerial
    for (const server of deployment.members) {
      const { length } = this.filesOf(server).lines
      if (length !== size) return `${server.id} has ${length} of ${size} commands on disk`
      // A snapshot below this size cannot contain the files, which need over 4 bytes per command.
      const bytes = server.state?.snapshot?.size ?? 0
      if (options.hasStore || bytes < snapshotBaseBytes + 4 * size) continue
      return `${server.id} keeps a snapshot of ${bytes} bytes for ${size} commands on disk`
    }
    return null
  }

  /** Stalls the leader's ledger files. The other members must still answer a client in time. */
  *afterRecovery(): Script {
    const { world } = this
    if (world.options.kind === 'onDisk') yield* this.#sendOutOfOrder(world)
    const { leader, options, deployment } = world
    if (options.kind !== 'onDisk' || deployment.members.length < 2 || leader === null) return
    checking('a stalled state machine stops no cluster')
    const files = this.filesOf(leader)
    files.storageFault = this.#random.pick(['full', 'hung'] as const)
    world.tell(`the ledger of ${leader.id} is ${files.storageFault}`)
    const { error } = yield* this.addLine(world.createClient('d3', { timeoutMs: 20_000 }))
    if (error === null) world.marks.hit('leader with a stalled state machine replaced')
    else world.fail('liveness', `the ledger of ${leader.id} stops all members: ${error.message}`)
    files.storageFault = null
    yield* world.waitForRecovery('a stalled ledger')
  }

  /** Sends a batch in which commands arrive after later ones, whose client had given them up. */
  *#sendOutOfOrder(world: HostWorld): Script {
    const leader = () => world.leader?.running?.host.member.replica
    for (let i = 0; i < 50 && leader()?.state.role.kind !== 'leader'; i++) yield* world.wait(100)
    let clientId = 0
    leader()?.handleClient({ kind: 'registerClientRequest', requestId: 1 }, (answer) => {
      if ('clientId' in answer) clientId = answer.clientId
    })
    yield* world.wait(200)
    if (clientId === 0) return
    for (const number of [1, 3, 2, ...this.#random.shuffle([4, 5, 6, 7])]) {
      const serial = ++this.#lastSerial
      const command = concatBytes([this.#prefix, bytesOfNumber(serial)])
      leader()?.handleClient(clientRequest(number, clientId, number, number, command), (answer) => {
        if (answer.status === 'sessionExpired') this.#reportedAsNotApplied.push(serial)
      })
    }
    leader()?.handleClient({ kind: 'closeSessionRequest', requestId: 8, clientId }, () => {})
    yield* world.wait(300)
    yield* world.waitForRecovery('commands out of order')
  }

  check(): void {
    const serial = this.#reportedAsNotApplied.find((one) => this.#executionsBySerial.has(one))
    if (serial) this.world.fail('promises are kept', `executed command ${serial} got notApplied`)
  }

  /** Sends one command, and waits until it succeeds or fails. */
  *addLine(client: ClientCore): Script<RequestResult> {
    const results: RequestResult[] = []
    const command = concatBytes([this.#prefix, bytesOfNumber(++this.#lastSerial)])
    client.request(command, {}, (result) => results.push(result))
    yield* this.world.waitUntil(() => (results.length > 0 ? null : 'a command is unanswered'))
    return results[0] as RequestResult
  }

  filesOf(server: WorldServer): LedgerFiles {
    return this.#foldersOf(server).own
  }

  #foldersOf({ place }: WorldServer): SimFolders<LedgerFiles> {
    return this.#folders[place] as SimFolders<LedgerFiles>
  }

  /** Fails the run if the server is about to discard the only files without damage. */
  #requireOtherIntactCopy(server: WorldServer): void {
    // Count only voters: a former member lacks later entries, so no repair can use its files.
    const voters = this.world.checkers?.committedConfiguration().voters ?? []
    const intact = this.world.servers
      .filter(({ id }) => voters.includes(id))
      .map((voter) => this.filesOf(voter))
      .filter(({ silentDamage, lines }) => silentDamage === null && lines.length > 0)
    const hasFlawed = this.#folders.some(({ own }) => own.silentDamage !== null)
    if (!checking('a repair keeps the last intact copy', hasFlawed)) return
    if (intact.length !== 1 || intact[0] !== this.filesOf(server)) return
    this.world.fail('last whole copy is kept', `${server.id} discards the last intact ledger`)
  }

  #checkExecution(server: WorldServer, files: LedgerFiles, serial: number, version: number): void {
    const place = files.lines.length
    if (place > this.#executionsBySerial.size && !this.#executionsBySerial.has(serial)) {
      this.#executionsBySerial.set(serial, { place, version })
    }
    if (version > 1 && this.#awaitsNewVersion) {
      this.#awaitsNewVersion = false
      this.world.marks.hit('command on disk executed by a new version')
    }
    const first = this.#executionsBySerial.get(serial)
    checking('a command on disk is executed as reported')
    if (first?.place === place && first.version === version) return
    const what = `has executed ${serial} as command ${place} on disk, with version ${version}`
    this.world.fail('exactly once', `${server.id} ${what}`)
  }

  #runClient(client: ClientCore, pauseMaxMs: number): void {
    const { world } = this
    if (world.isHealed && !this.#awaitsNewVersion) return
    for (let count = this.#random.integer(1, 8); count > 0 && this.#unansweredCount < 40; count--) {
      this.#sendRequest(client)
    }
    world.later(this.#random.between(10, pauseMaxMs), () => this.#runClient(client, pauseMaxMs))
  }

  #sendRequest(client: ClientCore): void {
    const { world } = this
    const [serial, before] = [++this.#lastSerial, this.#acknowledgedPosition]
    const isQuery = this.#random.chance(0.2)
    this.#unansweredCount += 1
    const done = (result: RequestResult): void => {
      this.#unansweredCount -= 1
      if (result.error?.outcome === 'notApplied') this.#reportedAsNotApplied.push(serial)
      const place = result.error === null ? this.#positionIn(result.response) : null
      if (place === null) return
      this.#acknowledgedPosition = Math.max(this.#acknowledgedPosition, place)
      if (isQuery && place < before) world.fail('linearizability', `${place} read after ${before}`)
      if (isQuery || this.#executionsBySerial.get(serial)?.place === place) return
      world.fail('exactly once', `command ${serial} on disk got the result ${place}`)
    }
    if (isQuery) client.query(this.#prefix, {}, done)
    else client.request(concatBytes([this.#prefix, bytesOfNumber(serial)]), {}, done)
  }

  /** Returns the ledger position in a response; null if the state machine was not active yet. */
  #positionIn(response: Uint8Array): number | null {
    const { hasStore } = this.world.options
    if (hasStore && response[0] !== this.#prefix[0]) return null
    const result = response.subarray(hasStore ? 1 : 0)
    return result.length === 0 ? null : numberIn(result.subarray(1))
  }
}
