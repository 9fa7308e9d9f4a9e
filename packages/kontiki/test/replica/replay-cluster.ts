/** A simulated cluster with an account, whose members restart with other programs. */
import { Cluster } from '../api/simulated.ts'

export interface Program {
  readonly fee?: number
  /** The length to which the snapshot is padded. */
  readonly bytes?: number
  readonly note?: (id: string, total: number) => unknown
  readonly isExact?: boolean
  readonly snapshots?: object
}

export function account(id: string, { fee = 0, bytes = 0, note, isExact }: Program) {
  let total = 0
  const text = () => JSON.stringify([total, note?.(id, total)])
  return {
    apply: ({ add }: { add: number }) => (total += add - fee),
    query: () => total,
    snapshot: () => [Buffer.from(text().padEnd(bytes))],
    restore([chunk]: Uint8Array[]) {
      total = JSON.parse(`${Buffer.from(chunk as Uint8Array)}`)[0]
    },
    ...(isExact && {
      digestState: () => ({ digest: total + 1000 * text().length, basis: 0, bytes: 8 }),
    }),
  }
}

export async function start(program: Program | (() => object) = {}, ids = 'abc') {
  const cluster = await Cluster.start(ids.length, {}, 0)
  /** The texts of all warnings about a replay. */
  const warnings: string[] = []
  /** Opens members, and returns the codes of their warnings and errors, or else `serves`. */
  const open = async (next = program, which = ids): Promise<string> => {
    const seen = new Set<string>()
    for (const id of which) {
      const { snapshots } = next as Program
      const stateMachine = typeof next === 'function' ? next() : account(id, next)
      const server = await cluster.open(id, { stateMachine, snapshots } as never)
      server.on('warning', ({ code, text }) => {
        if (code !== 'REPLAY_CHANGED') return
        seen.add('warns')
        warnings.push(text)
      })
      server.on('error', (error) => seen.add(Reflect.get(error, 'code')))
    }
    await cluster.sleep(4000)
    return [...seen].join() || 'serves'
  }
  const close = (which = ids) => Promise.all([...which].map((id) => cluster.close(id)))
  const client = cluster.client()
  const add = async (count: number, pauseMs = 0) => {
    for (let done = 0; done < count; done++) {
      if (pauseMs > 0) await cluster.sleep(pauseMs)
      await client.propose({ add: 10 })
    }
  }
  const restart = (next: typeof program, which = ids) => close(which).then(() => open(next, which))
  await open()
  return {
    cluster,
    client,
    warnings,
    open,
    close,
    add,
    restart,
    total: () => client.query(null as never),
  }
}
