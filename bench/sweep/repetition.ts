/** The loops of the rows, and the keys and texts that they number. */
import { waitFor } from '@kontiki/testing/internal/process/index.js'

/** The limit for each call and each wait. */
export const timeoutMs = 120_000

export function listOf<Item>(length: number, make: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => make(at))
}

/** Calls `action` with each number below `count`, with `inFlight` calls at a time. */
export async function repeat(
  count: number,
  inFlight: number,
  action: (at: number) => unknown,
): Promise<void> {
  let next = 0
  const work = async (): Promise<void> => {
    while (next < count) await action(next++)
  }
  await Promise.all(listOf(inFlight, work))
}

export async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0
  for await (const _ of items) count++
  return count
}

/** Waits for a condition. It polls often, because rows time such waits. */
export async function until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  await waitFor(what, holds, timeoutMs, 5)
}

export function textOf(at: number, length: number = 60): string {
  return `row ${at} `.padEnd(length, 'x')
}

export function keyOf(at: number): string {
  return `k/${String(at).padStart(8, '0')}`
}
