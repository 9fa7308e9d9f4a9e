/** One of three servers with default settings: a store with etcd's API, or a defined machine. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { serveEtcd } from '@kontiki/server/internal/etcd/index.js'
import { defineMachine, openServer, type ServerStatus } from 'kontiki'
import type { StoreCommand } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import { answerParent, fromParent } from '../load/group.mjs'
import { startMeter, type Usage } from './meter.ts'

/** What the servers contain before a measurement. */
export type Content = 'keys' | 'history' | 'leased keys' | 'leases' | 'large values' | 'machine'

export interface ServerState
  extends Pick<ServerStatus, 'id' | 'role' | 'term' | 'commitIndex' | 'lastApplied'> {
  readonly address: string
  readonly etcdPort: number
}

interface Opened {
  readonly server: { readonly address: string; status(): ServerStatus }
  readonly etcdPort: number
  fill(): Promise<void>
}

const { number, place, content, size } = fromParent<{ content: Content; size: number }>()

/** Returns ten digits. Consecutive numbers have a scattered order. */
function scattered(at: number): string {
  return String(Math.imul(at, 2_654_435_761) >>> 0).padStart(10, '0')
}

/** Yields the commands that create the content. All keys begin with `k/`. */
function* commands(): Generator<StoreCommand> {
  const leases = content === 'leases' ? size : content === 'leased keys' ? 1 : 0
  for (let at = 1; at <= leases; at++) {
    yield { kind: 'grantLease', leaseId: BigInt(at), ttlSeconds: 3600 }
  }
  const value = Buffer.alloc(content === 'large values' ? 1_100_000 : 100)
  const puts = content === 'leases' ? 0 : content === 'history' ? 2 * size : size
  for (let at = 0; at < puts; at++) {
    value.write(scattered(at + size))
    yield putOf(Buffer.from(`k/${scattered(at % size)}`), value, BigInt(leases))
  }
}

async function openStore(): Promise<Opened> {
  const member = await openStoreMember(place)
  const clients = [{ host: '127.0.0.1', port: 0 }]
  const etcdPort = await serveEtcd(member, { clients, onError: console.error })
  // Each server executes the same commands. That takes a tenth of the time of the log.
  const fill = async (): Promise<void> => {
    let turnEnd = 0
    for (const command of commands()) {
      const result = member.machine.execute(command, 1)
      if (result.kind === 'error') throw new Error(`the store cannot be filled: ${result.code}`)
      if (performance.now() < turnEnd) continue
      await nextTurn()
      turnEnd = performance.now() + 5
    }
  }
  return { server: member.server, etcdPort, fill }
}

const users = defineMachine({
  version: 1,
  state: () => new Map<string, { name: string; visits: number }>(),
  commands: {
    add(state, { from, to }: { from: number; to: number }) {
      for (let at = from; at < to; at++)
        state.set(scattered(at), { name: `user ${at}`, visits: at })
    },
  },
  queries: {},
})

async function openMachine(): Promise<Opened> {
  const server = await openServer({ ...place, machine: users })
  const fill = async (): Promise<void> => {
    for (let from = 0; number === 0 && from < size; from += 5000) {
      await server.commands.add({ from, to: Math.min(from + 5000, size) }, { timeoutMs: 60_000 })
    }
  }
  return { server, etcdPort: 0, fill }
}

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')
let opened: Opened
let stopMeter: () => Usage

answerParent({
  async start(): Promise<void> {
    opened = await (content === 'machine' ? openMachine() : openStore())
  },
  state(): ServerState {
    const { server, etcdPort } = opened
    const { id, role, term, commitIndex, lastApplied } = server.status()
    return { id, role, term, commitIndex, lastApplied, address: server.address, etcdPort }
  },
  fill: (): Promise<void> => opened.fill(),
  collectGarbage: (): void => collectGarbage(),
  startMeter(): void {
    stopMeter = startMeter()
  },
  stopMeter: (): Usage => stopMeter(),
})
