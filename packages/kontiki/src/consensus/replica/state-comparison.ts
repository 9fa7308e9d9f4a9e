/**
 * Finds servers whose states differ although their results agree. At fixed log indexes, each server
 * sends a digest of its state to all members, and compares theirs with its own.
 *
 * A server stops if a majority has another `digestState`. Without that method, the bytes of
 * snapshots are compared, which only warns. Digests with different bases, as those of different
 * programs, are not compared. A digest is taken in one turn of the event loop, so a state that has
 * exceeded its size limit is not compared until the next start. The store compares only results.
 */
import { type LogIndex, type RaftState, type ServerId, serversOf } from '../raft/index.ts'
import type { ByteMachine, StateDigest } from '../state-machine/index.ts'
import type { StateReport } from '../wire/index.ts'
import { SnapshotDigests } from './snapshot-digests.ts'
import { correctDigestOf, DivergenceError, setBounded } from './state-digests.ts'
import { digestText } from './status.ts'

/** A larger state is compared less often, so that at most this many bytes are hashed per entry. */
const bytesPerEntry = 32

interface ComparisonParts {
  readonly state: RaftState
  readonly machine: ByteMachine
  readonly everyEntries: number
  readonly send: (to: ServerId, index: LogIndex, report: StateReport) => void
  /** Called if a majority has a different state than this server. */
  readonly diverged: (error: DivergenceError) => void
  /**
   * Called once for each server whose state differs, until the states have agreed again. Also
   * called if a restore has changed the state.
   */
  readonly differs: (text: string) => void
}

export class StateComparison {
  readonly #parts: ComparisonParts
  /** Computes digests from snapshots; null if the state machine has a digest of its own. */
  readonly snapshots: SnapshotDigests | null
  /** The reports of all servers, also of this one, by index. */
  readonly #reports = new Map<LogIndex, Map<ServerId, StateReport>>()
  /** Each server's starting digest (`basis`) when its state last matched this server's state. */
  readonly #agreedDigests = new Map<ServerId, number>()
  readonly #differingServers = new Set<ServerId>()
  #origin: ServerId
  #stateBytes = 0
  /** Whether the chunks of a snapshot are being read. Two reads at once may be unsupported. */
  isTakingSnapshot = false

  constructor(parts: ComparisonParts) {
    const { machine, state, differs } = parts
    const changed = (): void =>
      differs(
        `the state of ${state.id} gives another snapshot than the one it was restored from: ` +
          'restore() loses or changes data. This is harmless only if equal states give different ' +
          'snapshots, or if a program with another format wrote that one',
      )
    this.#parts = parts
    this.snapshots =
      machine.digestState === undefined ? new SnapshotDigests(machine, changed) : null
    this.#origin = state.id
  }

  /** Must be called after the start, when the latest snapshot is restored. */
  started(): void {
    this.snapshots?.begin(this.#stateBytes)
  }

  /** Must be called before an entry changes the state. */
  beforeApply(): void {
    this.snapshots?.verify()
  }

  /** Must be called before a restore. Returns the function that hashes the snapshot's chunks. */
  restoring(): ((chunk: Uint8Array) => void) | undefined {
    return this.snapshots?.restoring()
  }

  restored(origin: ServerId, bytes: number): void {
    this.#origin = origin
    this.#stateBytes = bytes
    this.#agreedDigests.clear()
    this.snapshots?.restored(bytes)
  }

  applied(index: LogIndex): void {
    const { state, everyEntries, send } = this.#parts
    if (index % everyEntries !== 0) return
    // Double the interval as the state grows, so servers of different sizes still share indexes.
    const doublings = Math.ceil(
      Math.log2(Math.max(1, this.#stateBytes / bytesPerEntry / everyEntries)),
    )
    if (index % (everyEntries * 2 ** doublings) !== 0) return
    const others = serversOf(state.configuration).filter((id) => id !== state.id)
    const own = others.length === 0 ? null : this.#digest()
    if (own === null) return
    this.#stateBytes = own.bytes
    const report = { digest: own.digest, basis: own.basis, origin: this.#origin }
    for (const id of others) send(id, index, report)
    this.received(index, report, state.id)
  }

  received(index: LogIndex, report: StateReport, from: ServerId): void {
    const { state, diverged } = this.#parts
    const all = (this.#reports.get(index) ?? new Map<ServerId, StateReport>()).set(from, report)
    setBounded(this.#reports, index, all)
    const own = all.get(state.id)
    if (own === undefined) return
    for (const [id, other] of from === state.id ? all : [[from, report] as const]) {
      this.#compare(index, own, id, other)
    }
    // Equal states may give different snapshots, so a snapshot digest never stops a server.
    if (this.snapshots !== null) return
    const comparable = new Map([...all].filter(([, { basis }]) => basis === own.basis))
    const right = correctDigestOf(state.configuration, comparable) ?? own.digest
    if (right === own.digest) return
    diverged(new DivergenceError(state.id, index, digestText(own.digest), digestText(right)))
  }

  #compare(index: LogIndex, own: StateReport, id: ServerId, other: StateReport): void {
    if (other.digest === own.digest) {
      if (this.snapshots !== null) this.#agreedDigests.set(id, other.basis)
      this.#differingServers.delete(id)
      return
    }
    const isComparable = other.basis === own.basis || other.basis === this.#agreedDigests.get(id)
    if (!isComparable || this.#differingServers.has(id)) return
    this.#differingServers.add(id)
    const doubt = this.snapshots === null ? '' : ', or equal states give different snapshots'
    this.#parts.differs(
      `the states of ${this.#parts.state.id} and ${id} differ after entry ${index}, and their ` +
        `queries can give different answers: the state machine is not deterministic${doubt}`,
    )
  }

  #digest(): StateDigest | null {
    if (this.snapshots !== null) return this.isTakingSnapshot ? null : this.snapshots.take()
    // A failed attempt can cost as much as a digest, so back off. Success resets this size.
    this.#stateBytes = 2 * Math.max(this.#stateBytes, bytesPerEntry * this.#parts.everyEntries)
    return this.#parts.machine.digestState?.() ?? null
  }
}
