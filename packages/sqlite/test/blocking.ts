/** Finds loops of awaited calls that block the event loop. */
import { setImmediate } from 'node:timers'
import { expect } from 'vitest'

export type Calls = Record<string, () => Promise<unknown>>

/** Returns the calls whose loop lets the event loop make no three turns. */
export async function findBlocking(
  calls: Calls,
  outcome: 'resolves' | 'rejects',
): Promise<string[]> {
  const blocking: string[] = []
  for (const [name, call] of Object.entries(calls)) {
    const settle = () =>
      call().then(
        () => 'resolves',
        () => 'rejects',
      )
    expect(await settle(), name).toBe(outcome)
    let turns = 0
    const count = (): void => void (++turns < 3 && setImmediate(count))
    setImmediate(count)
    // A pause of the process cannot end the loop, because it limits the time of the processor.
    for (const start = process.cpuUsage(); turns < 3 && process.cpuUsage(start).user < 2e6; ) {
      await settle()
    }
    if (turns < 3) blocking.push(name)
  }
  return blocking
}
