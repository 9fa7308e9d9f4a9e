/**
 * A rolling upgrade, with a rollback, of a state machine whose commands read the clock and throw
 * halfway. The last release keeps the changes of such a command, so its log must replay with them.
 */
import * as current from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../harness/waiting.ts'
import { loadRelease } from './libraries.ts'
import type { Kontiki, Place } from './programs.ts'
import { newPlaces } from './recordings.ts'

interface Order {
  readonly id: number
  readonly placedAt: Date
}

function shopOf(kontiki: Kontiki) {
  return kontiki.defineMachine({
    version: 1,
    state: () => ({ attempts: 0, orders: new Map<number, Order>() }),
    commands: {
      order(state, id: number) {
        state.attempts += 1
        if (id % 3 === 0) throw new kontiki.CommandRefused('sold out')
        if (id % 5 === 0) throw new TypeError('a mistake')
        const placedAt = new Date()
        state.orders.set(id, { id, placedAt })
        return placedAt.getTime()
      },
    },
    queries: {
      attempts: (state) => state.attempts,
      times: ({ orders }) => [...orders.values()].map((one) => [one.id, one.placedAt.getTime()]),
    },
  })
}

async function open(kontiki: Kontiki, place: Place, warnings: string[]) {
  const store = await kontiki.openStore({
    ...place,
    bootstrap: true,
    // Member a has snapshots, and the others replay their logs.
    snapshots: { logEntriesMax: place.id === 'a' ? 20 : 10_000 },
    machines: { shop: shopOf(kontiki) },
  })
  store.server.on('warning', ({ code }) => warnings.push(code))
  await store.server.ready()
  return store
}

test('no member stops, and each acknowledged time is kept', { timeout: 180_000 }, async () => {
  const { kontiki: old } = await loadRelease()
  const places = await newPlaces('a', 'b', 'c')
  const warnings: string[] = []
  const stores = await Promise.all(places.map((place) => open(old, place, warnings)))
  onTestFinished(async () => void (await Promise.all(stores.map((store) => store.close()))))
  const shop = (at: number) => (stores[at % 3] as (typeof stores)[0]).machines.shop

  const acknowledged: number[][] = []
  let lastId = 0
  async function order(at: number) {
    const id = ++lastId
    const call = shop(at).commands.order(id)
    if (id % 3 === 0) await expect(call).rejects.toMatchObject({ code: 'REFUSED' })
    else if (id % 5 === 0) await expect(call).rejects.toMatchObject({ code: 'COMMAND_FAILED' })
    else acknowledged.push([id, await call])
  }
  async function orderAtEach() {
    for (let turn = 0; turn < 15; turn++) await order(Math.floor(turn / 5))
  }
  async function restart(at: number, kontiki: Kontiki) {
    let isRestarting = true
    const reopen = async () => {
      await stores[at]?.close()
      stores[at] = await open(kontiki, places[at] as Place, warnings)
    }
    const reopened = reopen().finally(() => (isRestarting = false))
    while (isRestarting) await order(at + 1)
    await reopened
    await orderAtEach()
  }

  await orderAtEach()
  for (const at of [0, 1]) await restart(at, current)
  for (const at of [1, 0]) await restart(at, old)
  for (const at of [2, 1]) await restart(at, current)
  expect(await shop(1).queries.attempts()).toBe(lastId)

  await restart(0, current)
  await waitFor('a refused command that changes nothing', async () => {
    const before = await shop(0).queries.attempts()
    await expect(shop(0).commands.order(0)).rejects.toMatchObject({ code: 'REFUSED' })
    return (await shop(0).queries.attempts()) === before
  })
  const [attempts, orders] = [await shop(0).queries.attempts(), acknowledged.length]
  for (const at of [0, 1, 2]) await restart(at, current)

  for (const at of [0, 1, 2]) {
    expect(await shop(at).queries.times()).toEqual(acknowledged)
    expect(await shop(at).queries.attempts()).toBe(attempts + acknowledged.length - orders)
  }
  expect(warnings.filter((code) => /DIVERGED|REPLAY/.test(code))).toEqual([])
})
