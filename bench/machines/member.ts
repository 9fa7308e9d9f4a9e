/** One of three programs with `openStore` and the state machine of auctions. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { openAdmin, openStore } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'
import { auctionsIn, type Shape } from './auctions.ts'

export type CallKind = 'visit' | 'bid' | 'price' | 'countOpen' | 'countOpenInOriginal'

export interface Watched {
  readonly longestMs: number
  readonly longestPutMs: number
  readonly acknowledged: number
  readonly missing: number
  readonly hasLostLock: boolean
}

const { place, shape, lotCount } = fromParent<{ shape: Shape; lotCount: number }>()
const store = await openStore({
  ...place,
  timeoutMs: 120_000,
  machines: { auctions: auctionsIn(shape) },
})
const { commands, queries } = store.machines.auctions

const lotsPerCommand = 500
const anyLot = (): number => Math.floor(Math.random() * lotCount)

const calls: Record<CallKind, () => Promise<unknown>> = {
  visit: () => commands.visit(),
  bid: () => commands.bid({ id: anyLot(), by: 'bob@example.com' }),
  price: () => queries.price(anyLot()),
  countOpen: () => queries.countOpen(),
  countOpenInOriginal: () => queries.countOpenInOriginal(),
}

let isWatching = false

/** Calls `action` one at a time while the watch lasts. Returns the longest wait. */
async function longestWaitOf(action: () => Promise<unknown>): Promise<number> {
  let longestMs = 0
  while (isWatching) {
    const began = performance.now()
    await action()
    longestMs = Math.max(longestMs, performance.now() - began)
    await new Promise((resolve) => setTimeout(resolve, 2))
  }
  return longestMs
}

answerParent({
  start: () => store.ready(),
  leads: () => store.server.status().role === 'leader',
  cpuUs: () => process.cpuUsage().user + process.cpuUsage().system,

  heapBytes(): number {
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    return process.memoryUsage().heapUsed
  },

  async fill(): Promise<void> {
    for (let id = 0; id < lotCount; id += lotsPerCommand) {
      await commands.add([id, Math.min(id + lotsPerCommand, lotCount)])
    }
  },

  /** Returns the number of calls. */
  async call({ kind, inFlight, ms }: { kind: CallKind; inFlight: number; ms: number }) {
    const end = performance.now() + ms
    let count = 0
    const loop = async (): Promise<void> => {
      for (; performance.now() < end; count++) await calls[kind]()
    }
    await Promise.all(Array.from({ length: inFlight }, loop))
    return count
  },

  /** Returns the size of this member's new snapshot. */
  async snapshot(): Promise<number> {
    const admin = openAdmin({ servers: place.servers })
    const taken = admin.takeSnapshot(place.listen, { timeoutMs: 600_000 })
    return (await taken.finally(() => admin.close())).snapshotBytes
  },

  /** Bids and puts under a lock until `endWatch`. Then looks for each acknowledged bid. */
  async watch(): Promise<Watched> {
    isWatching = true
    const bids = new Map<string, [number, number]>()
    const bid = async (): Promise<void> => {
      const [id, by] = [anyLot(), `bidder ${bids.size}`]
      bids.set(by, [id, await commands.bid({ id, by })])
    }
    const waits = () => Promise.all([longestWaitOf(bid), longestWaitOf(() => store.put('key', 1))])
    const found = await store.lock('held', waits).catch(() => null)
    const [names, places] = [[...bids.keys()], [...bids.values()]]
    const stored: unknown[] = []
    while (places.length > 0) stored.push(...(await queries.bidders(places.splice(0, 1000))))
    const [longestMs = Number.NaN, longestPutMs = Number.NaN] = found ?? []
    const missing = names.filter((name, at) => stored[at] !== name).length
    return {
      longestMs,
      longestPutMs,
      acknowledged: bids.size,
      missing,
      hasLostLock: found === null,
    }
  },

  endWatch(): void {
    isWatching = false
  },
})
