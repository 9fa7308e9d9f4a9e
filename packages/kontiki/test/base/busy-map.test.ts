/** A BusyMap behaves like a Map, also across the moves of its entries. */
import { expect, test } from 'vitest'
import { onAbort } from '../../src/api/calls/index.ts'
import { BusyMap } from '../../src/base/busy-map.ts'

test.each([1, 7, 300])('a BusyMap of about %d entries equals a Map', (size) => {
  const [busy, plain] = [new BusyMap<number, number>(), new Map<number, number>()]
  for (let step = 0; step < 5000; step++) {
    const [added, removed] = [(step * step) % (2 * size + 1), (step * 7) % (2 * size + 1)]
    busy.set(added, step)
    plain.set(added, step)
    const found = [busy.delete(removed), busy.has(added), busy.get(added), busy.size]
    expect(found).toEqual([plain.delete(removed), plain.has(added), plain.get(added), plain.size])
  }
  expect(busy.entries()).toEqual([...plain])
})

test('the actions of a signal run in order, except those that an earlier one cancels', () => {
  const controller = new AbortController()
  const ran: number[] = []
  const cancellations = Array.from({ length: 2000 }, (_, at) => {
    return onAbort(controller.signal, () => {
      ran.push(at)
      for (const cancel of cancellations.slice(at, at + 900)) cancel()
    })
  })
  controller.abort()
  expect(ran).toEqual([0, 900, 1800])
})
