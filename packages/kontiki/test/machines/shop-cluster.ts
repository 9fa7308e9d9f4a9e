/** A simulated cluster with a shop, whose members can run different programs. */
import { CommandRefused, defineMachine } from '../../src/index.ts'
import { Cluster } from '../api/simulated.ts'

export interface Shop {
  orders: Map<number, { price: number }>
  padding: string[]
}

export type Program = Partial<Parameters<typeof defineMachine<Shop, never, never>>[0]> & {
  readonly order?: (state: Shop, id: number) => unknown
  readonly refusal?: string
}

/** Returns a command that stores a price, and answers with it. */
export const charging = (price: number) => (state: Shop, id: number) =>
  state.orders.set(id, { price }).get(id)?.price

function machineOf({ order = charging(10), refusal = 'no', ...rest }: Program) {
  return defineMachine({
    version: 1,
    state: (): Shop => ({ orders: new Map(), padding: [] }),
    commands: {
      order,
      pad: (state: Shop, count: number) =>
        void state.padding.push(...Array(count).fill('x'.repeat(1000))),
      refuse: () => {
        throw new CommandRefused(refusal)
      },
    },
    queries: { prices: (state: Shop) => [...state.orders].map(([id, { price }]) => [id, price]) },
    ...(rest as object),
  }).create()
}

export async function startShop(programOf: (id: string) => Program = () => ({}), ids = 'abc') {
  const cluster = await Cluster.start(ids.length, {}, 0)
  /** The error of each member that has stopped since its last start. */
  const stopped = new Map<string, Error & { code?: string }>()
  const warnings: string[] = []
  const open = async (id: string, program: Program) => {
    stopped.delete(id)
    const server = await cluster.open(id, { stateMachine: machineOf(program) } as never)
    server.on('error', (error) => stopped.set(id, error))
    server.on('warning', ({ code, text }) => /DIVERGED|REPLAY/.test(code) && warnings.push(text))
    return server
  }
  for (const id of ids) await open(id, programOf(id))
  const client = cluster.client()
  const resultOf = async (reply: Promise<unknown>) => ((await reply) as { value?: unknown }).value
  const call = (name: string, input?: number, settings?: object) =>
    resultOf(client.propose([name, input ?? null] as never, settings))
  const prices = async (via = client, settings?: object) =>
    new Map((await resultOf(via.query(['prices'] as never, settings))) as [number, number][])
  await cluster.waitFor('the activation', () => {
    return [...cluster.running.values()].every((one) => one.status().features?.active)
  })
  /** Restarts a member, and waits until it is ready or has stopped. */
  const deploy = async (id: string, program: Program, how: 'close' | 'kill' = 'close') => {
    if (how === 'kill') cluster.kill(id)
    else await cluster.close(id)
    await (await open(id, program)).ready().catch(() => {})
  }
  return { cluster, stopped, warnings, open, deploy, call, prices }
}
