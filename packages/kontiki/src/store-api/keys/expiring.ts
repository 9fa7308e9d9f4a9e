/**
 * Sends the commands that need the feature `expiringKeys`: puts with a time to live, and
 * increments. Until all members have that feature, the same calls work with leases and updates.
 */
import { OptionError, plainText } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'
import { Deadline, type ProposeSettings, quoted } from '../../library/index.ts'
import {
  addToCounter,
  encodeCounter,
  type IncrementRequest,
  needsTimestamp,
  type Operation,
  type PutRequest,
  problemOf,
  type StoreResult,
  type TransactionRequest,
} from '../../store/index.ts'
import type { StoreConnection } from '../connection/connection.ts'
import { checkUnit, durationDaysMax } from '../connection/durations.ts'
import { StoreError } from '../protocol/errors.ts'
import { ExpiryLeases } from './expiry-leases.ts'
import type { PutLifetime } from './key-end.ts'
import type { Updates } from './updates.ts'

/** How long calls wait for a feature to be activated after the first command was refused. */
const activationWaitMs = 2000

/** The first pause between attempts while a feature is activated. Each next pause is doubled. */
const firstPauseMs = 10
const pauseMsMax = 320

/** Returns the milliseconds of a key's `ttl`, which is in seconds or a text such as `100ms`. */
export function parseTtl(given: number | string): number {
  const isNumber = typeof given === 'number'
  // Without the rounding, 1.1 seconds would be more than 1100 ms.
  const ms = isNumber
    ? Number((given * 1000).toPrecision(15))
    : parseDuration(plainText(given), 1000)
  if (ms !== null && ms > 0 && ms <= durationDaysMax * 86_400_000) {
    checkUnit('ttl', given)
    return Math.ceil(ms)
  }
  const forms = "must be seconds, or a text such as '100ms', '5m' or '1h'"
  throw new OptionError('ttl', `${forms}, above 0 and up to 100 years; it is ${quoted(given)}`)
}

/** Returns the expiry fields of a put for a `ttl`. Null removes the key's expiry and its lease. */
export function expiryFieldsOf(ttl: number | string | null): PutLifetime {
  return ttl === null ? { leaseId: 0n } : { leaseId: 0n, ttlMs: parseTtl(ttl) }
}

/** Returns the settings for the next request of a call, with the remaining timeout. */
type NextRequestSettings = () => ProposeSettings

export class ExpiringWrites {
  readonly #connection: StoreConnection
  readonly #updates: Updates
  readonly #leases: ExpiryLeases
  /** When a command was first refused for lack of each feature. */
  readonly #firstRefusedAtMs: { expiringKeys?: number; refunds?: number } = {}

  constructor(connection: StoreConnection, updates: Updates) {
    this.#connection = connection
    this.#updates = updates
    this.#leases = new ExpiryLeases(connection)
  }

  put(put: PutRequest, settings: ProposeSettings): Promise<{ revision: number }> {
    const send = (left: NextRequestSettings) => this.#connection.writes.put(put, left())
    const withLease = async (left: NextRequestSettings) => {
      return this.#connection.writes.put(await this.#withLease(put, left()), left())
    }
    return this.#inOneSpan('put', () => this.#tryWithFallback(send, withLease, settings))
  }

  /** Sends a put that keeps the key's value, and resolves with whether the key exists. */
  setTtl(put: PutRequest, settings: ProposeSettings): Promise<boolean> {
    return this.#inOneSpan('put', async () => {
      try {
        await this.put(put, settings)
        return true
      } catch (error) {
        if (error instanceof StoreError && error.code === 'keyNotFound') return false
        throw error
      }
    })
  }

  transaction(command: TransactionRequest, settings: ProposeSettings): Promise<StoreResult> {
    const send = (left: NextRequestSettings) => this.#connection.propose(command, left())
    if (!needsTimestamp(command)) return send(() => settings)
    const withLeases = async (left: NextRequestSettings) => {
      const leased = await this.#withLeases(command, left())
      const result = await this.#connection.propose(leased, left())
      if (result.kind !== 'transaction') return result
      const unused = result.succeeded ? 'failure' : 'success'
      const hadTtl = leased[unused].filter((one, at) => one !== command[unused][at])
      for (const one of hadTtl) if (one.kind === 'put') this.#leases.release(one.leaseId)
      return result
    }
    // The `malformed` of an invalid transaction looks like that of an inactive feature.
    const isValid = (): boolean => problemOf(command) === null
    return this.#inOneSpan('transaction', () =>
      this.#tryWithFallback(send, withLeases, settings, 'expiringKeys', isValid),
    )
  }

  increment(command: IncrementRequest, settings: ProposeSettings): Promise<number> {
    const send = (left: NextRequestSettings) => this.#connection.writes.increment(command, left())
    const byUpdate = (left: NextRequestSettings) => this.#incrementByUpdate(command, left())
    return this.#inOneSpan('increment', () =>
      this.#tryWithFallback(send, byUpdate, settings, command.ifExists && 'refunds'),
    )
  }

  #inOneSpan<Result>(name: string, attempts: () => Promise<Result>): Promise<Result> {
    return this.#connection.spans?.request(name, attempts) ?? attempts()
  }

  /** Makes an attempt, and calls `fallback` if the cluster refuses it for lack of the feature. */
  async #tryWithFallback<Result>(
    attempt: (left: NextRequestSettings) => Promise<Result>,
    fallback: (left: NextRequestSettings) => Promise<Result>,
    settings: ProposeSettings,
    feature: 'expiringKeys' | 'refunds' = 'expiringKeys',
    isValid?: () => boolean,
  ): Promise<Result> {
    const { runtime, timeoutMs } = this.#connection
    const deadline = Deadline.start(settings, runtime, timeoutMs)
    // The first attempt keeps the caller's settings, because only equal settings share a batch.
    let left: NextRequestSettings = () => settings
    for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      try {
        return await attempt(left)
      } catch (error) {
        if (!(error instanceof StoreError && error.code === 'malformed')) deadline.rethrow(error)
        if (isValid?.() === false) throw error
      }
      left = () => ({ ...settings, ...deadline.settings })
      this.#firstRefusedAtMs[feature] ??= runtime.now()
      const waitedMs = runtime.now() + pauseMs - this.#firstRefusedAtMs[feature]
      if (waitedMs > Math.min(activationWaitMs, deadline.timeoutMs / 2)) {
        const withNewLeases = (error: StoreError): Promise<Result> => {
          if (error.code !== 'leaseNotFound') throw error
          this.#leases.forget()
          return fallback(left)
        }
        return await fallback(left)
          .catch(withNewLeases)
          .catch((error) => deadline.rethrow(error))
      }
      await deadline.pause(pauseMs)
    }
  }

  /** Replaces the time to live of a put by a lease. */
  async #withLease({ ttlMs, ...put }: PutRequest, settings: ProposeSettings): Promise<PutRequest> {
    return ttlMs === undefined
      ? put
      : { ...put, leaseId: await this.#leases.leaseFor(ttlMs, settings) }
  }

  async #withLeases(
    command: TransactionRequest,
    settings: ProposeSettings,
  ): Promise<TransactionRequest> {
    const leased = async (one: Operation): Promise<Operation> => {
      if (one.kind === 'transaction') return this.#withLeases(one, settings)
      return one.kind === 'put' && needsTimestamp(one) ? this.#withLease(one, settings) : one
    }
    const success = await Promise.all(command.success.map(leased))
    return { ...command, success, failure: await Promise.all(command.failure.map(leased)) }
  }

  async #incrementByUpdate(
    { key, by, ttlMs, ifExists }: IncrementRequest,
    settings: ProposeSettings,
  ): Promise<number> {
    let count = 0
    const change = (value: Uint8Array | null): Uint8Array | null => {
      count = 0
      if (value === null && ifExists) return null
      const sum = addToCounter(value, by)
      if (typeof sum === 'string') throw new StoreError(sum)
      count = sum
      return encodeCounter(sum)
    }
    let lease: Promise<bigint> | undefined
    const leaseOfNewKey = (shared: ProposeSettings): Promise<bigint> => {
      lease ??= ttlMs === undefined ? Promise.resolve(0n) : this.#leases.leaseFor(ttlMs, shared)
      return lease
    }
    await this.#updates.run(key, { change, leaseOfNewKey }, settings)
    return count
  }
}
