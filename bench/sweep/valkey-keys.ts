/** One server of Valkey that syncs each write, with those methods of a store that the rows call. */
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { Redis } from 'ioredis'
import { findServer, serverCommand, unlock } from '../redis/valkey.ts'
import { untilOpen } from './served-cluster.ts'
import type { Peer } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const valkeyPeer: Peer = { name: 'Valkey', checkInstalled: findServer }

export interface KeyCalls {
  put(key: string, value: unknown, settings?: { ttl: number }): Promise<unknown>
  get(key: string): Promise<{ readonly value: unknown } | null | undefined>
  increment(key: string): Promise<number>
  putIfAbsent(key: string, value: unknown): Promise<unknown>
  setTtl(key: string, ttl: number): Promise<unknown>
  transaction(transaction: { do: { put: string; value: unknown }[] }): Promise<unknown>
  entries(keys: { prefix: string }): AsyncIterable<unknown>
  delete(keys: string | { prefix: string }): Promise<{ readonly deleted: number }>
  update(key: string, change: (value: unknown) => unknown): Promise<unknown>
  lock(name: string, action: () => unknown): Promise<unknown>
}

const setIfUnchanged = `
  if (redis.call('get', KEYS[1]) or '') == ARGV[1] then
    return redis.call('set', KEYS[1], ARGV[2])
  end`

/** Starts the server. Resolves with a function that opens a connection to it. */
export async function startValkey(trial: Trial): Promise<() => Redis> {
  const [port] = (await freePorts(1)) as [number]
  trial.start(serverCommand(port))
  await untilOpen(port)
  return () => {
    const client = new Redis(port, '127.0.0.1', { maxRetriesPerRequest: null })
    trial.atEnd(() => client.disconnect())
    return client
  }
}

export class ValkeyKeys implements KeyCalls {
  readonly #client: Redis
  #holders = 0

  constructor(client: Redis) {
    this.#client = client
  }

  put(key: string, value: unknown, settings?: { ttl: number }): Promise<unknown> {
    if (settings === undefined) return this.#client.set(key, JSON.stringify(value))
    return this.#client.set(key, JSON.stringify(value), 'EX', settings.ttl)
  }

  async get(key: string): Promise<{ value: unknown }> {
    return { value: parse(await this.#client.get(key)) }
  }

  increment(key: string): Promise<number> {
    return this.#client.incr(key)
  }

  async putIfAbsent(key: string, value: unknown): Promise<boolean> {
    return (await this.#client.setnx(key, JSON.stringify(value))) === 1
  }

  async setTtl(key: string, ttl: number): Promise<boolean> {
    return (await this.#client.expire(key, ttl)) === 1
  }

  transaction(transaction: { do: { put: string; value: unknown }[] }): Promise<unknown> {
    const commands = transaction.do.map(({ put, value }) => ['set', put, JSON.stringify(value)])
    return this.#client.multi(commands).exec()
  }

  async *entries({ prefix }: { prefix: string }): AsyncIterable<unknown> {
    for await (const keys of this.#scan(prefix)) {
      for (const text of await this.#client.mget(keys)) yield parse(text)
    }
  }

  async delete(keys: string | { prefix: string }): Promise<{ deleted: number }> {
    if (typeof keys === 'string') return { deleted: await this.#client.del(keys) }
    let deleted = 0
    for await (const some of this.#scan(keys.prefix)) deleted += await this.#client.del(some)
    return { deleted }
  }

  async update(key: string, change: (value: unknown) => unknown): Promise<void> {
    for (;;) {
      const old = await this.#client.get(key)
      const changed = JSON.stringify(change(parse(old)))
      if (await this.#client.eval(setIfUnchanged, 1, key, old ?? '', changed)) return
    }
  }

  async lock(name: string, action: () => unknown): Promise<void> {
    const holder = String(++this.#holders)
    while ((await this.#client.set(name, holder, 'PX', 10_000, 'NX')) === null) await delay(1)
    await action()
    await this.#client.eval(unlock, 1, name, holder)
  }

  async *#scan(prefix: string): AsyncIterable<string[]> {
    for await (const keys of this.#client.scanStream({ match: `${prefix}*`, count: 1000 })) {
      if (keys.length > 0) yield keys
    }
  }
}

function parse(text: string | null): unknown {
  return text === null ? undefined : JSON.parse(text)
}
