/** Answers the members that fetch the state (state-fetch.ts). Only a leader begins a copy. */
import type { Transport } from '../ports/index.ts'
import {
  type InstallSnapshotRequest,
  installSnapshotRequest,
  type LogIndex,
  type Milliseconds,
  type ServerId,
  serversOf,
} from '../raft/index.ts'
import { encodeStateMessage, type StateMessage } from '../wire/index.ts'
import type { RaftDriver } from './driver.ts'

interface AnsweringServer {
  readonly driver: RaftDriver
  readonly transport: Transport
  readonly hasState: boolean
  /** Whether the program has only on-disk state machines, for which any full snapshot will do. */
  readonly isAllOnDisk: boolean
}

/** A member repeats its request every second. After this time, a request belongs to a new fetch. */
const fetchPauseMsMax = 10_000

export class StateRequests {
  /** For each waiting member, the index that its copy must cover, and when it has last asked. */
  readonly #waiting = new Map<ServerId, { readonly index: LogIndex; readonly at: Milliseconds }>()

  answer(
    { driver, transport, hasState, isAllOnDisk }: AnsweringServer,
    { lastIndex, offset }: Extract<StateMessage, { kind: 'stateRequest' }>,
    from: ServerId,
  ): void {
    const { id, configuration, role } = driver.state
    if (!serversOf(configuration).includes(from)) return
    const send = (part: InstallSnapshotRequest | null): void => {
      const bytes = encodeStateMessage({ kind: 'stateResponse', hasState, part })
      transport.send(from, bytes, part === null ? 'normal' : 'bulk')
    }
    if (lastIndex === 0) send(null)
    if (!hasState || (lastIndex === 0 && role.kind !== 'leader')) return
    if (lastIndex === 0 && !isAllOnDisk && !this.#hasRecentSnapshot(driver, from)) return
    driver.readSnapshot(lastIndex, offset, (_, part) => {
      if (part === null) return
      const { snapshot, chunk } = part
      const term = snapshot.lastTerm
      send(installSnapshotRequest(id, from, term, snapshot, offset, chunk.data, chunk.checksum, 1))
    })
  }

  /**
   * Whether the snapshot covers all that was applied at a member's first request. Takes one if not.
   * From an older snapshot, the member could compute the same wrong state in memory again.
   */
  #hasRecentSnapshot(driver: RaftDriver, from: ServerId): boolean {
    const { now, lastApplied, snapshot } = driver.state
    const earlier = this.#waiting.get(from)
    const index = earlier && now < earlier.at + fetchPauseMsMax ? earlier.index : lastApplied
    this.#waiting.set(from, { index, at: now })
    if ((snapshot?.lastIndex ?? 0) >= index) return true
    driver.takeSnapshot(index)
    return false
  }
}
