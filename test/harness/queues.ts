/** A simulated store with a queue, for the tests of queues. */

import { openCluster, type StoreClusterSettings } from '@kontiki/testing'
import { ProcessRuntime } from '@kontiki/testing/internal/simulated-program.js'
import { type JobRun, KontikiError, type Store } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { onTestFinished, vi } from 'vitest'

export function open(settings: Partial<StoreClusterSettings> = {}) {
  const cluster = openCluster(3, { ...settings, store: true })
  onTestFinished(() => cluster.close().then(() => void vi.restoreAllMocks()))
  const [ada, bob, eve] = [cluster.connect('ada'), cluster.connect('bob'), cluster.connect('eve')]
  return { cluster, ada, bob, eve, queue: eve.queue('q') }
}

/** Collects the warnings of simulated programs, which otherwise emit none. Each has its code. */
export function collectSimulatedWarnings(): Set<string> {
  const warnings = new Set<string>()
  const warn = (code: string, text: string) => warnings.add(`${code} ${text}`)
  Object.assign(ProcessRuntime.prototype, { warn })
  onTestFinished(() => void Reflect.deleteProperty(ProcessRuntime.prototype, 'warn'))
  return warnings
}

export const none = { waiting: 0, running: 0, done: 0, failed: 0 }

/** A handler that never ends. */
export const hang = (): Promise<never> => new Promise(() => {})

/** A handler that ends only with its signal. */
export function untilAborted(_: unknown, { signal }: JobRun): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
}

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

/** Returns all keys of a store with their values, also the internal ones. */
export async function contentsOf(store: Store): Promise<Record<string, unknown>> {
  const entries = await all(store.entries({ prefix: '' }, { internal: true, pageSize: 10_000 }))
  return Object.fromEntries(entries.map(({ key, value }) => [key, value]))
}

export function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at)
}

/** Returns jobs for `addAll`. Their default inputs are their numbers. */
export function jobsOf(count: number, input?: unknown): { input: unknown }[] {
  return numbers(count).map((n) => ({ input: input ?? n }))
}

export const timeout = new KontikiError('TIMEOUT', 'unknown', 'no answer')

type Send = () => ReturnType<StoreConnection['propose']>

/** Lets `instead` send the transaction that follows the next `skipped` ones. */
export function intercept(skipped: number, instead: (send: Send) => ReturnType<Send>): void {
  const { propose } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'propose')
  spy.mockImplementation(function (this: StoreConnection, command, settings) {
    const send = () => propose.call(this, command, settings)
    if (command.kind !== 'transaction' || skipped-- > 0) return send()
    spy.mockRestore()
    return instead(send)
  })
}
