/**
 * Clients of the store, which write, compare and read a few keys until the run ends. Their history
 * must be linearizable. After the faults, every member must apply a new write.
 */

import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { ClientCore, RequestResult } from 'kontiki/internal/consensus/client/index.js'
import type { LogIndex, Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  decodeStoreResult,
  defaultRange,
  encodeStoreRequest,
  type StoreCommand,
  type StoreQuery,
} from 'kontiki/internal/store/machine/index.js'
import { type Workload, WorldPart } from '../hosts/workload.ts'
import { HistoryRecorder } from '../world/client-observers.ts'
import { ClientStoreView } from '../world/sim-client.ts'

export class StoreClients extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('store')
  readonly #history = new HistoryRecorder()
  readonly #seenStore = new ClientStoreView()
  readonly #acknowledgedWrites: { readonly askedAt: Milliseconds; readonly index: LogIndex }[] = []

  begin(): void {
    // Operations without a timeout have known outcomes, which keeps the history easy to check.
    const options = { timeoutMs: Number.POSITIVE_INFINITY }
    for (const name of ['c1', 'c2']) this.#runClient(name, this.world.createClient(name, options))
  }

  pending(): string | null {
    const { deployment, recoveringSince } = this.world
    const write = this.#acknowledgedWrites.find(({ askedAt }) => askedAt >= recoveringSince)
    if (write === undefined) return 'no write is acknowledged'
    const behind = deployment.members.find(({ state }) => (state?.lastApplied ?? 0) < write.index)
    return behind === undefined ? null : `${behind.id} has not applied entry ${write.index}`
  }

  check(): void {
    this.#history.check(this.world, null)
    this.world.marks.hit('history of the store checked on hosts')
  }

  /** Sends a request, and records it in the history. */
  call(
    name: string,
    client: ClientCore,
    request: StoreCommand | StoreQuery,
    then: (result: RequestResult) => void,
  ): void {
    const { world } = this
    const askedAt = world.now
    const where = (): string => `${world.now.toFixed(3)} ms`
    const recorded = this.#history.call(name, request, where())
    const done = (result: RequestResult): void => {
      const answer = result.error === null ? decodeStoreResult(result.response) : null
      recorded(result, answer, where())
      if (answer !== null) this.#seenStore.learn(answer)
      const isWritten = result.error === null && request.kind !== 'range'
      if (isWritten) this.#acknowledgedWrites.push({ askedAt, index: result.index })
      then(result)
    }
    const consistency = name === 'c2' ? 'lease' : 'linearizable'
    if (request.kind === 'range') client.query(encodeStoreRequest(request), { consistency }, done)
    else client.request(encodeStoreRequest(request), {}, done)
  }

  #runClient(name: string, client: ClientCore): void {
    const { world } = this
    const pauseMaxMs = world.options.kind === 'members' ? 150 : 700
    this.call(name, client, this.#drawRequest(), () => {
      world.later(this.#random.between(10, pauseMaxMs), () => this.#runClient(name, client))
    })
  }

  #drawRequest(): StoreCommand | StoreQuery {
    const random = this.#random
    const key = utf8Encode(`k${random.integer(1, 8)}`)
    const range = { ...defaultRange, keys: { kind: 'key', key } } as const
    if (random.chance(0.2)) return range
    const value = utf8Encode(String(this.#history.calls).padEnd(random.pick([0, 100]), '.'))
    const put = { kind: 'put', key, value, leaseId: 0n, withPrevious: false } as const
    if (random.chance(0.7)) return put
    const conditions = [this.#seenStore.condition(key, random)]
    return { kind: 'transaction', conditions, success: [put], failure: [range] }
  }
}
