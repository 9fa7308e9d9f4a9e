/** Checks counters, keys that expire, and `putIfAbsent` against the history. */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { Store } from 'kontiki/internal/store/open-store/index.js'
import type { KeyLifetime, RecordedChange } from './history.ts'
import type { Stage } from './stage.ts'

const expiringPrefix = 'expiring/'

/** A put with a time to live. Its value is unique. */
interface ExpiringPut {
  readonly ifAbsent: boolean
  /** Bounds for the key's expiry. The leader starts the TTL between the call and the answer. */
  readonly earliestEndMs: Milliseconds
  latestEndMs: Milliseconds
  wasStored: boolean
  /** Whether the call has failed with the outcome `notApplied`. */
  isRefused?: boolean
}

export class Keys {
  readonly #stage: Stage
  /** All puts with a TTL, by the JSON of their unique value. */
  readonly #expiringPuts = new Map<string, ExpiringPut>()
  /** The number of calls for each counter, including those that have failed. */
  readonly #callsByCounter = new Map<string, number>()
  /** All counter results so far, each with its key and generation, to detect duplicates. */
  readonly #counterResults = new Set<string>()

  constructor(stage: Stage) {
    this.#stage = stage
    stage.history.onChange = (before, value) => this.#checkChange(before, value)
  }

  /** Adds 1 to a counter, and checks that the result is unique and linearizable. */
  async incrementCounter(store: Store, how: 'increment' | 'update'): Promise<void> {
    const stage = this.#stage
    const key = `counters/${how}`
    const [askedAtMs, before] = [stage.now, this.#countOf(key)]
    this.#callsByCounter.set(key, (this.#callsByCounter.get(key) ?? 0) + 1)
    const count = await (how === 'increment'
      ? store.increment(key)
      : store.typed<number>('').update(key, (stored = 0) => stored + 1))
    if (stage.hadRestore(askedAtMs)) return
    this.checkUnique(how, count)
    const most = Math.min(this.#countOf(key), this.#callsByCounter.get(key) ?? 0)
    const what = `${how} returns ${count}, not ${before + 1} to ${most}`
    stage.check('outcomes are true', (count <= before || count > most) && what)
  }

  checkUnique(call: string, count: number): void {
    const what = `${count} from ${call} in generation ${this.#stage.history.generation}`
    this.#stage.check('counts are unique', this.#counterResults.has(what) && `twice ${what}`)
    this.#counterResults.add(what)
  }

  /** Reads a counter, and checks that the read includes all writes that any server had applied. */
  async readCounter(store: Store, key: string): Promise<void> {
    const [askedAtMs, least] = [this.#stage.now, this.#countOf(key)]
    const found = Number((await store.get(key))?.value ?? 0)
    if (this.#stage.hadRestore(askedAtMs)) return
    this.#stage.check('reads are current', found < least && `${key} is ${found}, after ${least}`)
  }

  /** Puts a key with a time to live, always or only if the key is absent. */
  async putExpiring(store: Store, ifAbsent: boolean): Promise<void> {
    const stage = this.#stage
    const key = this.#drawKey()
    const ttlMs = Math.ceil(stage.drawMs(50, 3000))
    const value = this.#expiringPuts.size
    // Round down, as the leader does when it computes the expiry time.
    const earliestEndMs = Math.floor(stage.now) + ttlMs
    const put: ExpiringPut = { ifAbsent, earliestEndMs, latestEndMs: Infinity, wasStored: false }
    this.#expiringPuts.set(String(value), put)
    const [askedAtMs, settings] = [stage.now, { ttl: `${ttlMs}ms` }]
    const call = store[ifAbsent ? 'putIfAbsent' : 'put'](key, value, settings)
    const isStored = await call.then(Boolean, (error) => {
      put.isRefused = error.outcome === 'notApplied'
      if (put.isRefused)
        stage.check('outcomes are true', put.wasStored && `${key} is put: ${error}`)
      throw error
    })
    put.latestEndMs = stage.now + ttlMs
    if (stage.hadRestore(askedAtMs)) return
    const hasExisted = stage.history.keyLifetimes.some((life) => {
      return life.key === key && (life.end?.atMs ?? Infinity) >= askedAtMs
    })
    const isWrong = isStored !== put.wasStored || !hasExisted
    const found = hasExisted ? `the value was ${put.wasStored ? '' : 'not '}stored` : 'it is absent'
    stage.check('outcomes are true', isWrong && `a put of ${key} reports ${isStored}, but ${found}`)
  }

  /** Reads a random key with a TTL, and checks that an expired key is not returned. */
  async getExpiring(store: Store): Promise<void> {
    const stage = this.#stage
    const askedAtMs = stage.now
    const entry = await store.get(this.#drawKey())
    // Until key expiry is activated, a TTL uses a lease, which each new leader extends.
    if (entry === null || entry.leaseId !== 0n) return
    const lateMs = askedAtMs - (this.#expiringPuts.get(String(entry.value))?.latestEndMs ?? 0)
    const what = `${entry.key} exists ${Math.round(lateMs)} ms after its time`
    stage.check('keys expire on time', lateMs > this.#clockErrorMs && what)
  }

  /** Any key with a TTL that still exists. None may remain after the programs stop writing. */
  get leftoverKey(): string | undefined {
    return this.#stage.history.existing(expiringPrefix)[0]?.key
  }

  /** The tolerated error of expiry times: the time that a member needs to correct a wrong clock. */
  get #clockErrorMs(): Milliseconds {
    return this.#stage.world.faults.has('clocks', 'jump', 0) ? 1000 : 0
  }

  #countOf(key: string): number {
    return Number(this.#stage.history.get(key)?.value ?? 0)
  }

  #drawKey(): string {
    return expiringPrefix + this.#stage.random.pick(['a', 'b'])
  }

  #checkChange(before: KeyLifetime | undefined, { key, value }: RecordedChange): void {
    if (!key.startsWith(expiringPrefix)) return
    const stage = this.#stage
    if (value !== null) {
      const put = this.#expiringPuts.get(value) as ExpiringPut
      stage.check('outcomes are true', put.isRefused && `a refused put has changed ${key}`)
      if (put.ifAbsent) stage.check('outcomes are true', before && `putIfAbsent replaces ${key}`)
      put.wasStored = true
      return
    }
    const { leaseId, value: ended } = before as KeyLifetime
    if (leaseId === 0n) stage.marks.hit('key of a program expired')
    const earlyMs = (this.#expiringPuts.get(ended) as ExpiringPut).earliestEndMs - stage.now
    const what = `${key} has ended ${Math.round(earlyMs)} ms early`
    stage.check('keys expire on time', earlyMs > this.#clockErrorMs && what)
  }
}
