/** What each Node process of the benchmark `subscribers` measures about itself. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { startMeter, type Usage } from '../stalls/meter.ts'

/** With a shorter interval, the meters of five processes would be a load of their own. */
const meterIntervalMs = 5

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

let stopMeter: () => Usage

export const gauges = {
  cpuUs(): number {
    const { user, system } = process.cpuUsage()
    return user + system
  },
  /** Returns the bytes that are in use after a garbage collection, in the heap and outside. */
  async heldBytes(): Promise<number> {
    collectGarbage()
    // Buffers are released after the collection that finds them. Finalizers run when the event
    // loop next polls, which can be after the first immediate.
    await nextTurn()
    await nextTurn()
    collectGarbage()
    const { heapUsed, external } = process.memoryUsage()
    return heapUsed + external
  },
  startMeter(): void {
    stopMeter = startMeter(meterIntervalMs)
  },
  stopMeter: (): Usage => stopMeter(),
}
