/** Checks counters, keys that expire, and `putIfAbsent` against the history. */
import type { Milliseconds } from 'kontiki/internal/raft'
import type { Store } from 'kontiki/internal/store-api'
import type { KeyLifetime } from './history.ts'
import type { Stage } from './stage.ts'

const expiringPrefix = 'expiring/'

/** A put with a time to live. Its value is unique. */
interface ExpiringPut {
  readonly ifAbsent: boolean
  /** Bounds for the key's expiry. The leader starts the TTL between the call and the answer. */
  readonly earliestEndMs: Milliseconds
  latestEndMs: Milliseconds
  wasStored: boolean
}

export class Keys {
  readonly #stage: Stage
  /** All puts with a TTL, by the JSON of their unique value. */
  readonly #expiringPuts = new Map<string, ExpiringPut>()
  /** The number of calls for each counter, including those that have failed. */
  readonly #callsByCounter = new Map<string, number>()
  /** All counter results so far, each with its key and generation, to detect duplicates. */
  readonly #counterResults = new Set<string>()
  #latestCount: { key: string; count: number; generation: number } | null = null

  constructor(stage: Stage) {
    this.#stage = stage
    stage.history.onChange = (before, value) => this.#checkChange(before, value)
  }

  /** Adds 1 to a counter, and checks that the result is unique and linearizable. */
  async incrementCounter(store: Store, how: 'increment' | 'update'): Promise<void> {
    const stage = this.#stage
    const key = `counters/${how}`
    const { generation } = stage.history
    const current = (): number => Number(stage.history.existing(key)[0]?.value ?? 0)
    const before = current()
    this.#callsByCounter.set(key, (this.#callsByCounter.get(key) ?? 0) + 1)
    const count = await (how === 'increment'
      ? store.increment(key)
      : store.typed<number>('').update(key, (stored = 0) => stored + 1))
    if (generation !== stage.history.generation) return
    const name = `${count} from ${how}`
    if (this.#counterResults.has(`${name} in ${generation}`)) {
      stage.fail('exactly once', `two calls have received ${name}`)
    } else if (count <= before || count > current()) {
      stage.fail('linearizability', `${name}, while the key went from ${before} to ${current()}`)
    } else if (count > (this.#callsByCounter.get(key) ?? 0)) {
      stage.fail('exactly once', `${name} is more than the number of calls`)
    }
    this.#counterResults.add(`${name} in ${generation}`)
    this.#latestCount = { key, count, generation }
  }

  /** Reads the counter that was raised last, and checks that the read includes that write. */
  async readCounter(store: Store): Promise<void> {
    if (this.#latestCount === null) return
    const { key, count, generation } = this.#latestCount
    const found = Number((await store.get(key))?.value ?? 0)
    if (found >= count || generation !== this.#stage.history.generation) return
    this.#stage.fail('linearizability', `a read of ${key} finds ${found}, after ${count}`)
  }

  /** Puts a key with a time to live, always or only if the key is absent. */
  async putExpiring(store: Store, ifAbsent: boolean): Promise<void> {
    const stage = this.#stage
    const { history } = stage
    const { generation } = history
    const key = this.#drawKey()
    const ttlMs = Math.ceil(stage.drawMs(50, 3000))
    const value = this.#expiringPuts.size
    // Round down, as the leader does when it computes the expiry time.
    const earliestEndMs = Math.floor(stage.now) + ttlMs
    const put = { ifAbsent, earliestEndMs, latestEndMs: Infinity, wasStored: false }
    this.#expiringPuts.set(String(value), put)
    const [askedAtMs, settings] = [stage.now, { ttl: `${ttlMs}ms` }]
    const isStored = await (ifAbsent
      ? store.putIfAbsent(key, value, settings)
      : store.put(key, value, settings).then(() => true))
    put.latestEndMs = stage.now + ttlMs
    if (generation !== history.generation) return
    const hasExisted = history.keyLifetimes.some((life) => {
      return life.key === key && (life.end?.atMs ?? Infinity) >= askedAtMs
    })
    if (isStored === put.wasStored && hasExisted) return
    const found = hasExisted ? `the value was ${put.wasStored ? '' : 'not '}stored` : 'it is absent'
    stage.fail('linearizability', `a put of ${key} reports ${isStored}, but ${found}`)
  }

  /** Reads a random key with a TTL, and checks that an expired key is not returned. */
  async getExpiring(store: Store): Promise<void> {
    const stage = this.#stage
    const askedAtMs = stage.now
    const entry = await store.get(this.#drawKey())
    // Until key expiry is activated, a TTL uses a lease, which each new leader extends.
    if (entry === null || entry.leaseId !== 0n) return
    const lateMs = askedAtMs - (this.#expiringPuts.get(String(entry.value))?.latestEndMs ?? 0)
    if (lateMs <= this.#clockErrorMs) return
    stage.fail('leases last', `${entry.key} exists ${Math.round(lateMs)} ms after its time`)
  }

  /** Any key with a TTL that still exists. None may remain after the programs stop writing. */
  get leftoverKey(): string | undefined {
    return this.#stage.history.existing(expiringPrefix)[0]?.key
  }

  /** The tolerated error of expiry times: the time that a member needs to correct a wrong clock. */
  get #clockErrorMs(): Milliseconds {
    return this.#stage.options.hasWrongClock ? 1000 : 0
  }

  #drawKey(): string {
    return expiringPrefix + this.#stage.random.pick(['a', 'b'])
  }

  #checkChange(
    before: KeyLifetime | undefined,
    { key, value }: { key: string; value: string | null },
  ) {
    if (!key.startsWith(expiringPrefix)) return
    const stage = this.#stage
    if (value !== null) {
      const put = this.#expiringPuts.get(value) as ExpiringPut
      put.wasStored = true
      if (put.ifAbsent && before) stage.fail('linearizability', `putIfAbsent has replaced ${key}`)
      return
    }
    const { leaseId, value: ended } = before as KeyLifetime
    if (leaseId === 0n) stage.marks.hit('key of a program expired')
    const earlyMs = (this.#expiringPuts.get(ended) as ExpiringPut).earliestEndMs - stage.now
    if (earlyMs > this.#clockErrorMs)
      stage.fail('leases last', `${key} has ended ${Math.round(earlyMs)} ms early`)
  }
}
