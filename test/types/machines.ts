/** The calls of a state machine get their types from its definition. */
import { connectStore, defineMachine, openStore } from 'kontiki'
import { openCluster } from 'kontiki/testing'
import { expectTypeOf } from 'vitest'

const seats = defineMachine({
  version: 1,
  state: () => ({ owners: new Map<string, string>() }),
  commands: {
    take(state, { seat, name }: { seat: string; name: string }, { dateMs }) {
      expectTypeOf(state.owners).toEqualTypeOf<Map<string, string>>()
      state.owners.set(seat, name)
      return dateMs
    },
    clear: (state) => state.owners.clear(),
  },
  queries: { owner: (state, seat: string) => state.owners.get(seat) ?? null },
})

export async function aMemberInfersTheCalls(): Promise<void> {
  const store = await openStore({ dataDir: 'data', machines: { seats } })
  const { commands, queries } = store.machines.seats
  expectTypeOf(commands.take({ seat: '12A', name: 'Ada' })).toEqualTypeOf<Promise<number>>()
  expectTypeOf(queries.owner('12A')).toEqualTypeOf<Promise<string | null>>()
  await commands.clear()
  // @ts-expect-error: a missing input
  await commands.take()
  // @ts-expect-error: a missing field
  await commands.take({ seat: '12A' })
  // @ts-expect-error: a query is not a command
  await commands.owner('12A')
  // @ts-expect-error: the store has no such state machine
  void store.machines.tickets
}

export async function aClientInfersTheCalls(): Promise<void> {
  const store = connectStore({ servers: '127.0.0.1:4000', machines: { seats } })
  expectTypeOf(await store.machines.seats.queries.owner('12A')).toEqualTypeOf<string | null>()
  // @ts-expect-error: an input of a different type
  await store.machines.seats.queries.owner(12)
}

export async function aSimulatedClusterInfersTheCalls(): Promise<void> {
  const cluster = openCluster(3, { machine: seats })
  expectTypeOf(await cluster.queries.owner('12A')).toEqualTypeOf<string | null>()
  // @ts-expect-error: an input of a different type
  await cluster.commands.take('12A')
}

export function commandsAreSynchronous(): void {
  defineMachine({ version: 1, state: () => ({}), commands: { one: () => 1 } })
  // @ts-expect-error: a command must not return a promise
  defineMachine({ version: 1, state: () => ({}), commands: { one: async () => 1 } })
}
