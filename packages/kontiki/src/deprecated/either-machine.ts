/**
 * Carries out the requests of a `KeyValueStore` on servers of the key-value machine, or on those of
 * the store. The same bytes can be a request of both, so a query first finds out which one runs.
 * The servers can be migrated to the store at any time, also while a request is sent again.
 */
import type { ByteClient, ProposeSettings, QuerySettings } from '../library/operations.ts'
import { decodeStoreCommand, decodeStoreResult } from '../store/index.ts'
import { encodeKvQuery } from './key-value-messages.ts'
import { OnStore, unlessAborted } from './on-store.ts'

export class EitherMachine implements ByteClient {
  readonly #client: ByteClient
  readonly #onStore: OnStore
  /** Whether the servers run the store; null if that must be asked. */
  #found: Promise<boolean> | null = null
  #lastCommand: Promise<unknown> | null = null

  constructor(client: ByteClient) {
    this.#client = client
    this.#onStore = new OnStore(client)
  }

  propose(command: Uint8Array, settings: ProposeSettings = {}): Promise<Uint8Array> {
    const result = this.#propose(command, settings)
    this.#lastCommand = result
    return result
  }

  async #propose(command: Uint8Array, settings: ProposeSettings): Promise<Uint8Array> {
    const calledAt = performance.now()
    // The store would carry out these rare bytes as something else. So they are sent right after
    // the leader has shown its machine, and without a session, which would send them again.
    const isAmbiguous = decodeStoreCommand(command) !== null
    if (isAmbiguous) this.#found = this.#ask(settings, 'linearizable')
    if (!(await this.#isStore(settings))) {
      const sending = isAmbiguous ? { ...settings, session: false } : settings
      const result = await this.#client.propose(command, sending)
      // No result of the key-value machine looks like this, and the command had no effect.
      if (decodeStoreResult(result)?.kind !== 'error') return result
      this.#found = Promise.resolve(true)
    }
    return this.#onStore.propose(command, settings, calledAt)
  }

  async query(query: Uint8Array, settings: QuerySettings = {}): Promise<Uint8Array> {
    const calledAt = performance.now()
    if (!(await this.#isStore(settings))) {
      const answer = await this.#client.query(query, settings)
      if (decodeStoreResult(answer) === null) return answer
      // The answer may be valid for both machines.
      this.#found = this.#ask(settings, 'stale')
      if (!(await this.#isStore(settings))) return answer
    }
    return this.#onStore.query(query, settings, calledAt)
  }

  #isStore(settings: QuerySettings): Promise<boolean | undefined> {
    this.#found ??= this.#ask(settings, 'stale')
    return unlessAborted(this.#found, settings.signal)
  }

  /**
   * The query is shared by all waiting operations, so it has no signal of a single one. Before a
   * command it waits for the previous one, which a command without a session could overtake.
   */
  async #ask(
    { timeoutMs }: QuerySettings,
    consistency: 'stale' | 'linearizable',
  ): Promise<boolean> {
    try {
      const earlier = this.#lastCommand
      if (this.#found !== null && (await this.#found)) return true
      if (consistency === 'linearizable') await Promise.allSettled([earlier])
      const settings = { consistency, ...(timeoutMs && { timeoutMs }) }
      const answer = await this.#client.query(encodeKvQuery({ kind: 'stats' }), settings)
      return decodeStoreResult(answer) !== null
    } catch (error) {
      this.#found = null
      throw error
    }
  }
}
