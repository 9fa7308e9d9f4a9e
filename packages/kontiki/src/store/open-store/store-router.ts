/**
 * A store with additional state machines, which share its log, sessions and snapshots. Each of
 * these state machines, and each of its features, is a feature of the store, and is activated only
 * when all members support it. Until then its requests are `malformed`, as in a plain store.
 */
import { assert } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { concatBytes, noBytes, utf8Decode, utf8Encode } from '../../base/bytes.ts'
import type { Steps } from '../../base/steps.ts'
import {
  type ActiveFeatures,
  type ApplyContext,
  type DiskCall,
  DiskRunner,
  type Features,
  featuresOfMachine,
  firstChunkOf,
  type GatedCommand,
  type MachineStats,
  type PendingQuery,
  primeChunks,
  qualifiedFeatures,
  type Runnable,
  Runner,
  runnerOf,
  SnapshotError,
  type WaitingQuery,
} from '../../consensus/state-machine/index.ts'
import {
  accessFeature,
  clusterMember,
  encodeStoreResult,
  hasPrincipal,
  type KeyRange,
  type MigratingStore,
  type Principal,
  PrincipalPrefix,
  splitPrincipal,
} from '../machine/index.ts'
import { hooksForMachines } from './machine-activations.ts'

/** Marks requests and results of additional state machines. It replaces the version byte. */
export const machineMark = 0x81

/** Returns the bytes before each request for an additional state machine. */
export function machinePrefix(name: string): Uint8Array {
  return new ByteWriter().byte(machineMark).text(name).finish()
}

/** A request for an additional state machine that is active. */
interface RoutedRequest {
  readonly by: Principal
  readonly name: string
  readonly machine: Runner
  readonly request: Uint8Array
  /** The bytes before the state machine's result, or the whole result if `isDenied`. */
  readonly head: Uint8Array
  readonly isDenied: boolean
}

/** Passes each request to the store or to an additional state machine. */
export class StoreRouter extends Runner {
  readonly store: MigratingStore
  readonly features: ActiveFeatures
  override readonly describeCommand: Runner['describeCommand']
  readonly #store: Runner
  readonly #machines: ReadonlyMap<string, Runner>
  /** The features of the store when they were last passed to the additional state machines. */
  #propagatedFeatures: Features | null = null

  constructor(store: MigratingStore, machines: ReadonlyMap<string, Runnable>) {
    super()
    assert(!machines.has(''), 'the empty name stands for the store')
    this.store = store
    this.features = store.features
    this.describeCommand = store.describeCommand
    this.#store = runnerOf(store)
    this.#machines = new Map([...machines].map(([name, machine]) => [name, runnerOf(machine)]))
    const additions: string[] = []
    for (const [name, { features }] of machines) {
      if (features === undefined) continue
      this.features.add(qualifiedFeatures(name, features.known))
      additions.push(...qualifiedNames(name, features.use?.additions))
      features.onSnapshotWanted = () => this.features.onSnapshotWanted()
    }
    this.features.hooks = hooksForMachines(this.features, this.#machines)
    this.features.use = {
      additions,
      usedBy: (request, kind) => this.#newFeaturesUsedBy(request, kind),
    }
    const { established: ofStore } = this.features
    this.features.established = (active) =>
      ofStore(active).concat(this.#establishedOfMachines(active))
  }

  applyInSteps(bytes: Uint8Array, context: ApplyContext): Steps<Uint8Array> {
    const routed = this.#route(bytes, 'command')
    if (routed === null) return this.#store.applyInSteps(bytes, context)
    const { machine, request, head, isDenied } = routed
    return withResultPrefix(head, isDenied ? null : machine.applyInSteps(request, context))
  }

  answering(bytes: Uint8Array, bytesMax: number): PendingQuery {
    const routed = this.#route(bytes, 'query')
    if (routed === null) return this.#store.answering(bytes, bytesMax)
    const { machine, request, head, isDenied } = routed
    const mark = machine instanceof DiskRunner ? machine.logAccess.markReader : null
    const isReader = mark && this.#refusalOf(routed.by, routed.name, 'command') !== null
    const query = isReader ? mark(request) : request
    const answering = isDenied ? null : machine.answering(query, bytesMax)
    if (typeof answering !== 'function') return withResultPrefix(head, answering)
    return (done) => {
      answering((ended) => {
        done('value' in ended ? { value: concatBytes([head, ended.value]) } : ended)
      })
    }
  }

  override delayQuery(bytes: Uint8Array): (() => boolean) | null {
    return this.#store.delayQuery(bytes)
  }

  override isUrgentQuery(bytes: Uint8Array): boolean {
    return this.#store.isUrgentQuery(bytes)
  }

  override openWatch(bytes: Uint8Array, ready: () => void): WaitingQuery | null {
    return this.#store.openWatch(bytes, ready)
  }

  override isSharedResponse(response: Uint8Array): boolean {
    return this.#store.isSharedResponse(response)
  }

  override nextSnapshotBytes(): number {
    return this.#store.nextSnapshotBytes()
  }

  snapshot(): Iterable<Uint8Array> {
    return this.#store.snapshot()
  }

  restoreInSteps(chunks: Iterable<Uint8Array>): Steps<void> {
    return this.#store.restoreInSteps(chunks)
  }

  reset(): void {
    for (const runner of [...this.#machines.values(), this.#store]) runner.reset()
  }

  override additionalMachines(): ReadonlyMap<string, Runner> {
    return this.#machines
  }

  override machineNameOf(bytes: Uint8Array): string {
    if (bytes[0] !== machineMark && !hasPrincipal(bytes)) return ''
    return splitMachineName(splitPrincipal(bytes)[1])[0]
  }

  /** Each active additional state machine has a section, which begins with its name. */
  override snapshotAdditional(): Iterable<Uint8Array>[] {
    const names = [...this.#machines.keys()].sort()
    return names.flatMap((name) => {
      const chunks = this.#activeMachine(name)?.snapshot()
      return chunks === undefined ? [] : [withNameChunk(name, primeChunks(chunks))]
    })
  }

  override restoreAdditional(section: Iterable<Uint8Array>): Steps<void> {
    const machine = this.#machines.get(utf8Decode(firstChunkOf(section[Symbol.iterator]())) ?? '')
    if (machine === undefined) throw new SnapshotError('the snapshot has an unknown machine')
    return machine.restoreInSteps(section)
  }

  override diskRunners(): ReadonlyMap<string, DiskRunner> {
    const runners = new Map<string, DiskRunner>()
    for (const [name, machine] of this.#machines)
      if (machine instanceof DiskRunner) runners.set(name, machine)
    return runners
  }

  override diskCallOf(bytes: Uint8Array): DiskCall | null {
    const routed = this.#route(bytes, 'command')
    if (routed === null || routed.isDenied) return null
    return routed.machine.diskCallOf(routed.request)
  }

  override gateOf(bytes: Uint8Array): GatedCommand | null {
    const routed = this.#route(bytes, 'command')
    return routed === null || routed.isDenied ? null : routed.machine.gateOf(routed.request)
  }

  override ownCommand(name: string, command: Uint8Array): Uint8Array {
    const routed = concatBytes([machinePrefix(name), command])
    return this.features.has(accessFeature) ? memberPrefix.before(routed) : routed
  }

  /** Lets the command's state machine add its time and seed, even before it is activated. */
  stamped(bytes: Uint8Array): Uint8Array {
    const [name, request] = splitMachineName(splitPrincipal(bytes)[1])
    const machine = this.#machines.get(name)
    if (machine === undefined) return this.#store.stamped(bytes)
    const stamped = machine.stamped(request)
    return concatBytes([bytes.subarray(0, bytes.length - request.length), stamped])
  }

  /** Adds the values of the additional in-memory state machines, each prefixed with its name. */
  describe(): MachineStats {
    const stats = [...this.#machines].flatMap(([name, machine]) => {
      const values = machine instanceof DiskRunner ? {} : this.#activeMachine(name)?.describe()
      return Object.entries(values ?? {}).map(([key, value]) => [`${name}.${key}`, value])
    })
    return { ...this.#store.describe(), ...Object.fromEntries(stats) }
  }

  #establishedOfMachines(active: Features): string[] {
    return [...this.#machines].flatMap(([name, { features }]) => {
      const own = featuresOfMachine(name, active)
      return own === null ? [] : qualifiedNames(name, features?.established(own))
    })
  }

  #activeMachine(name: string): Runner | null {
    const { active } = this.features
    if (active !== this.#propagatedFeatures && active !== null) {
      for (const [one, { features }] of this.#machines) {
        features?.restore(featuresOfMachine(one, active))
      }
      this.#propagatedFeatures = active
    }
    const machine = this.#machines.get(name)
    return machine?.features?.active == null ? null : machine
  }

  /** Returns the unused features that a request needs; none if the request is denied. */
  #newFeaturesUsedBy(bytes: Uint8Array, use: 'command' | 'query'): string[] {
    const [by, rest] = splitPrincipal(bytes)
    const [name, request] = splitMachineName(rest)
    const features = this.#machines.get(name)?.features
    if (features === undefined) return []
    const whole = this.#activeMachine(name) === null ? [`machines.${name}`] : []
    const used = [...whole, ...qualifiedNames(name, features.lackedBy(request, use))]
    return used.length > 0 && this.#refusalOf(by, name, use) === null ? used : []
  }

  #refusalOf(by: Principal, name: string, use: 'command' | 'query') {
    const keys: KeyRange = { kind: 'key', key: utf8Encode(`machines/${name}`) }
    // Commands need read and write permission, so check them like a delete that returns the value.
    return this.store.access.refusalOf(
      by,
      use === 'command'
        ? { kind: 'delete', keys, withPrevious: true }
        : { kind: 'changes', keys, from: { revision: 0, skip: 0 } },
    )
  }

  /** Returns null for a request that the store answers itself. */
  #route(bytes: Uint8Array, use: 'command' | 'query'): RoutedRequest | null {
    const isNamed = hasPrincipal(bytes) && this.features.has(accessFeature)
    if (!isNamed && bytes[0] !== machineMark) return null
    const [by, rest] = splitPrincipal(bytes)
    const [name, request] = splitMachineName(rest)
    const machine = this.#activeMachine(name)
    if (machine === null) return null
    const code = this.#refusalOf(by, name, use)
    const sender = use === 'command' ? bytes.subarray(0, bytes.length - rest.length) : noBytes
    const end = code === null ? machineMarkBytes : encodeStoreResult({ kind: 'error', code })
    return { by, name, machine, request, head: concatBytes([sender, end]), isDenied: code !== null }
  }
}

const machineMarkBytes = Uint8Array.of(machineMark)
const memberPrefix = new PrincipalPrefix(clusterMember)

/** Adds the prefix of an additional state machine to its feature names. */
function qualifiedNames(machine: string, names: readonly string[] = []): string[] {
  return names.map((name) => `machines.${machine}.${name}`)
}

/** Splits a request into the name of its additional state machine, or '', and the rest. */
export function splitMachineName(bytes: Uint8Array): readonly [string, Uint8Array] {
  if (bytes[0] !== machineMark) return ['', noBytes]
  const reader = new ByteReader(bytes.subarray(1))
  const name = reader.text()
  return reader.hasFailed ? ['', noBytes] : [name, reader.bytes(reader.remaining)]
}

/** Puts `head` before the result of a state machine. `steps` is null if the request was denied. */
function* withResultPrefix(head: Uint8Array, steps: Steps<Uint8Array> | null): Steps<Uint8Array> {
  return steps === null ? head : concatBytes([head, yield* steps])
}

function* withNameChunk(name: string, chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  yield utf8Encode(name)
  yield* chunks
}
