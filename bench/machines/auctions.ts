/** The state machine of the benchmarks `machines` and `large-machine`. */
import * as kontiki from 'kontiki'

interface Lot {
  readonly title: string
  readonly isOpen: boolean
  price: number
  readonly bids: { readonly by: string; readonly amount: number }[]
}

/** The lots are in one of three containers, because each has other costs when it is large. */
export type Shape = 'Map' | 'array' | 'object'

type Lots = Map<number, Lot> | Record<number | string, Lot>

// A baseline may be a release without this function.
const original = Reflect.get(kontiki, 'original') ?? (<Value>(value: Value): Value => value)

function countOpen(lots: Lots): number {
  let count = 0
  const all = lots instanceof Map ? lots.values() : Array.isArray(lots) ? lots : Object.values(lots)
  for (const lot of all) if (lot.isOpen) count += 1
  return count
}

export function auctionsIn(shape: Shape) {
  const keyOf = (id: number): number | string => (shape === 'object' ? `lot-${id}` : id)
  const lotOf = (lots: Lots, id: number) =>
    (lots instanceof Map ? lots.get(id) : lots[keyOf(id)]) as Lot
  const empty = { Map: () => new Map(), array: () => [], object: () => ({}) }[shape]
  return kontiki.defineMachine({
    version: 1,
    state: () => ({ lots: empty() as Lots, visits: 0 }),
    commands: {
      add({ lots }, [from, to]: [number, number]) {
        for (let id = from; id < to; id++) {
          const title = `A balsa raft with a cabin of bamboo, hardly used, number ${id}`.padEnd(200)
          const bids = [1, 2].map((amount) => ({ by: `ada${id + amount}@example.com`, amount }))
          const lot = { title, isOpen: id % 9 === 0, price: 2, bids }
          if (lots instanceof Map) lots.set(id, lot)
          else lots[keyOf(id)] = lot
        }
      },
      visit: (state) => ++state.visits,
      bid({ lots }, { id, by }: { id: number; by: string }) {
        const lot = lotOf(lots, id)
        lot.bids.push({ by, amount: ++lot.price })
        return lot.price
      },
    },
    queries: {
      price: ({ lots }, id: number) => lotOf(lots, id).price,
      bidders: ({ lots }, bids: [id: number, amount: number][]) =>
        bids.map(([id, amount]) => lotOf(lots, id).bids[amount - 1]?.by ?? null),
      countOpen: ({ lots }) => countOpen(lots),
      countOpenInOriginal: ({ lots }) => countOpen(original(lots)),
    },
  })
}
