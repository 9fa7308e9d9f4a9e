/**
 * Fetches the state for a server that has an intact log, and whose state is lost or wrong.
 * The server follows Raft as usual meanwhile, but applies nothing. It stores a full snapshot of the
 * leader as if it had taken that snapshot itself, so the core knows nothing of the transfer.
 * docs/internals/safety.md#repairing-an-on-disk-state-machine explains why that is safe.
 *
 * InstallSnapshot is not used, because this follower has the entries. The core would need a second
 * rule for installing a snapshot, beside the one that protects committed entries.
 */
import type { SnapshotStore, SnapshotWriter, Transport } from '../ports/index.ts'
import {
  damagedReadIdMin,
  isSameSnapshot,
  leaderIdOf,
  type ServerId,
  type Snapshot,
  votersOf,
} from '../raft/index.ts'
import { encodeStateMessage, type StateMessage } from '../wire/index.ts'
import type { RaftDriver } from './driver.ts'

/**
 * The lowest ReadIndex id of a damaged server that will discard its state machine's files. A leader
 * that has lost its own files ignores such a request, so that the last copy is preserved.
 */
export const needsStateReadIdMin: number = 2 * damagedReadIdMin

/** An unanswered chunk request is repeated after 3, 8 and 16 ticks. */
const retryTicks = [3, 8, 16]
const idleTicksMax = 24

interface Transfer {
  readonly from: ServerId
  readonly snapshot: Snapshot
  readonly writer: SnapshotWriter
  step: 'asking' | 'writing' | 'complete'
  idleTicks: number
}

interface FetchFailure {
  readonly error: unknown
  /** The space for the snapshot and for the files that are restored from it. */
  readonly neededBytes: number
  /** The offset in the snapshot at which the furthest attempt has failed. */
  readonly offset: number
}

export class StateFetch {
  /** Why the snapshot cannot be stored. It stays set until a new attempt gets further. */
  failure: FetchFailure | null = null
  readonly #driver: RaftDriver
  readonly #transport: Transport
  readonly #store: SnapshotStore
  /** The latest snapshot when the fetch began. Any newer one came from a leader, with the files. */
  readonly #snapshotAtStart: Snapshot | null
  #transfer: Transfer | null = null

  constructor(driver: RaftDriver, transport: Transport, store: SnapshotStore) {
    this.#driver = driver
    this.#transport = transport
    this.#store = store
    this.#snapshotAtStart = store.latest
  }

  /** Advances the fetch; call it about once a second. `fetched`: a full snapshot is stored. */
  tick(): 'fetching' | 'fetched' {
    if (this.#store.latest !== this.#snapshotAtStart) return 'fetched'
    const { state } = this.#driver
    const leaderId = leaderIdOf(state)
    const asksLeader = this.#transfer === null && leaderId !== null && leaderId !== state.id
    if (this.#transfer !== null) this.#continueTransfer(this.#transfer)
    else if (asksLeader) this.#requestChunk(leaderId, 0, 0)
    else if (leaderId === state.id) {
      for (const id of votersOf(state.configuration))
        if (id !== state.id) this.#requestChunk(id, 0, 0)
    }
    return 'fetching'
  }

  received(
    { hasState, part }: Extract<StateMessage, { kind: 'stateResponse' }>,
    from: ServerId,
  ): void {
    const { state } = this.#driver
    // If this server became leader without its state, hand over to the server that has the state.
    if (hasState && state.role.kind === 'leader') this.#driver.transfer(0, from)
    if (part === null) return
    const { snapshot, offset, data, checksum } = part
    if (offset === 0 && from === leaderIdOf(state))
      this.#transfer ??= this.#beginTransfer(snapshot, from)
    const transfer = this.#transfer
    if (transfer?.step !== 'asking' || !isSameSnapshot(transfer.snapshot, snapshot)) return
    const { writer } = transfer
    if (offset !== writer.size || writer.checksumWith(data) !== checksum) return
    writer.append(
      data,
      this.#afterWrite(transfer, () => this.#onChunkWritten(transfer)),
    )
  }

  #beginTransfer(snapshot: Snapshot, from: ServerId): Transfer | null {
    // Reject a snapshot older than ours: the log may lack the entries between the two.
    if (snapshot.lastIndex < (this.#store.latest?.lastIndex ?? 0)) return null
    try {
      const writer = this.#store.begin('own', snapshot)
      return { from, snapshot, writer, step: 'asking', idleTicks: 0 }
    } catch (error) {
      this.#recordFailure(error, snapshot, 0)
      return null
    }
  }

  #onChunkWritten(transfer: Transfer): void {
    const { writer, snapshot, from } = transfer
    transfer.step = 'asking'
    transfer.idleTicks = 0
    if (writer.size > (this.failure?.offset ?? 0)) this.failure = null
    if (writer.size < snapshot.size) this.#requestChunk(from, snapshot.lastIndex, writer.size)
    else if (writer.checksum !== snapshot.checksum) this.#abandon()
    else writer.finish(this.#afterWrite(transfer, () => this.#publish(transfer)))
  }

  /** Publishes the snapshot once the durable log has its last entry, so that the log is kept. */
  #publish(transfer: Transfer): void {
    const { log, durableIndex } = this.#driver.state
    const { lastIndex, lastTerm } = transfer.snapshot
    transfer.step = 'complete'
    if (durableIndex < lastIndex || !log.matches(lastIndex, lastTerm)) return
    transfer.writer.publish(this.#afterWrite(transfer, () => {}))
  }

  #continueTransfer(transfer: Transfer): void {
    const { step, from, snapshot, writer } = transfer
    if (step === 'complete') this.#publish(transfer)
    if (step !== 'asking') return
    transfer.idleTicks += 1
    const isDeposed = from !== leaderIdOf(this.#driver.state)
    if (transfer.idleTicks > (isDeposed ? 1 : idleTicksMax)) this.#abandon()
    else if (retryTicks.includes(transfer.idleTicks))
      this.#requestChunk(from, snapshot.lastIndex, writer.size)
  }

  /** Returns the callback for a call of the writer. After a failure, the transfer begins again. */
  #afterWrite(transfer: Transfer, then: () => void): (error: Error | null) => void {
    transfer.step = 'writing'
    return (error) => {
      if (this.#driver.isStopped) return
      if (error === null) then()
      else this.#recordFailure(error, transfer.snapshot, transfer.writer.size)
    }
  }

  #recordFailure(error: unknown, { size }: Snapshot, offset: number): void {
    const furthest = Math.max(offset, this.failure?.offset ?? 0)
    this.failure = { error, neededBytes: 2 * size, offset: furthest }
    this.#abandon()
  }

  #abandon(): void {
    this.#transfer?.writer.abandon()
    this.#transfer = null
  }

  #requestChunk(to: ServerId, lastIndex: number, offset: number): void {
    this.#transport.send(to, encodeStateMessage({ kind: 'stateRequest', lastIndex, offset }))
  }
}
