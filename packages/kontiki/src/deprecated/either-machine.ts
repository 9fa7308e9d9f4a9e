/**
 * Carries out the requests of a `KeyValueStore`, whether the servers run the key-value state
 * machine or the store. The same bytes can be a valid request for either, so a query first finds
 * out which runs. The servers can be migrated to the store at any time, even during a retry.
 */
import type { ByteClient, ProposeSettings, QuerySettings } from '../library/operations.ts'
import { decodeStoreCommand, decodeStoreResult } from '../store/index.ts'
import { encodeKvQuery } from './key-value-messages.ts'
import { StoreAdapter, unlessAborted } from './on-store.ts'

export class MachineDetectingClient implements ByteClient {
  readonly #client: ByteClient
  readonly #storeAdapter: StoreAdapter
  /** Whether the servers run the store; null until a query has been sent to find out. */
  #runsStore: Promise<boolean> | null = null
  #lastCommand: Promise<unknown> | null = null

  constructor(client: ByteClient) {
    this.#client = client
    this.#storeAdapter = new StoreAdapter(client)
  }

  propose(command: Uint8Array, settings: ProposeSettings = {}): Promise<Uint8Array> {
    const result = this.#propose(command, settings)
    this.#lastCommand = result
    return result
  }

  async #propose(command: Uint8Array, settings: ProposeSettings): Promise<Uint8Array> {
    const calledAt = performance.now()
    // A few key-value commands also decode as store commands with another meaning. For those, first
    // check which state machine the leader runs, and use no session, which prevents retries.
    const isAmbiguous = decodeStoreCommand(command) !== null
    if (isAmbiguous) this.#runsStore = this.#detectStore(settings, 'linearizable')
    if (!(await this.#isStore(settings))) {
      const sending = isAmbiguous ? { ...settings, session: false } : settings
      const result = await this.#client.propose(command, sending)
      // A store error means that the servers were migrated, and the command had no effect.
      if (decodeStoreResult(result)?.kind !== 'error') return result
      this.#runsStore = Promise.resolve(true)
    }
    return this.#storeAdapter.propose(command, settings, calledAt)
  }

  async query(query: Uint8Array, settings: QuerySettings = {}): Promise<Uint8Array> {
    const calledAt = performance.now()
    if (!(await this.#isStore(settings))) {
      const answer = await this.#client.query(query, settings)
      if (decodeStoreResult(answer) === null) return answer
      // The answer may come from either state machine, so check again which one runs.
      this.#runsStore = this.#detectStore(settings, 'stale')
      if (!(await this.#isStore(settings))) return answer
    }
    return this.#storeAdapter.query(query, settings, calledAt)
  }

  #isStore(settings: QuerySettings): Promise<boolean | undefined> {
    this.#runsStore ??= this.#detectStore(settings, 'stale')
    return unlessAborted(this.#runsStore, settings.signal)
  }

  /**
   * Asks whether the servers run the store. All waiting operations share the query, so it has no
   * abort signal. A linearizable query waits for the previous command, to keep commands in order.
   */
  async #detectStore(
    { timeoutMs }: QuerySettings,
    consistency: 'stale' | 'linearizable',
  ): Promise<boolean> {
    try {
      const earlier = this.#lastCommand
      if (this.#runsStore !== null && (await this.#runsStore)) return true
      if (consistency === 'linearizable') await Promise.allSettled([earlier])
      const settings = { consistency, ...(timeoutMs && { timeoutMs }) }
      const answer = await this.#client.query(encodeKvQuery({ kind: 'stats' }), settings)
      return decodeStoreResult(answer) !== null
    } catch (error) {
      this.#runsStore = null
      throw error
    }
  }
}
