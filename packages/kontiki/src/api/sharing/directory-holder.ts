/** Connects other processes to the holder of a data directory: the process that runs its server. */

import { resolve } from 'node:path'
import {
  connectToLock,
  DirectoryError,
  type DirectoryLock,
  directoryProblem,
  lockedBy,
  lockSockets,
} from '../../cluster/disk/index.ts'
import type { Host } from '../../cluster/host/index.ts'
import { framedLocalSocket } from '../../cluster/transport/index.ts'
import {
  attach,
  channelsThrough,
  connectInProcess,
  type HostLink,
  type Sharing,
  Workers,
} from '../../cluster/worker-link/index.ts'
import type { OpenChannel } from '../../consensus/client/index.ts'
import type { Connection, Listener } from '../../consensus/ports/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import { type Runnable, runnerOf } from '../../consensus/state-machine/index.ts'
import type { KontikiServer } from '../runtime/index.ts'

/** This thread's shared servers by data directory. Global, so that all package copies see them. */
const sharedServers: Map<string, HostLink> =
  Reflect.get(globalThis, Symbol.for('kontiki.holders')) ?? new Map()
Reflect.set(globalThis, Symbol.for('kontiki.holders'), sharedServers)

const listenersByServer = new WeakMap<object, Listener>()

const hostsByServer = new WeakMap<object, Host>()

/** Lets other processes, threads and calls use a server, until it is closed. */
export function shareServer(
  server: Pick<KontikiServer, 'on'> & { readonly host: Host },
  sharing: Sharing,
  { dataDir, machine }: { readonly dataDir: string | null; readonly machine: Runnable },
  lock: DirectoryLock | null,
): void {
  const workers = new Workers(server.host, { ...sharing, later, machine: runnerOf(machine) })
  server.host.workers = workers
  listenersByServer.set(server, workers.accept)
  hostsByServer.set(server, server.host)
  server.on('leader', () => queueMicrotask(() => workers.report()))
  server.host.catchUpListeners.add(() => workers.report())
  server.on('closed', () => workers.release())
  if (dataDir === null) return
  const [path, link] = [resolve(dataDir), linkTo(server)]
  sharedServers.set(path, link)
  server.on('closed', () => sharedServers.get(path) === link && sharedServers.delete(path))
  lock?.answerWith((socket) => {
    const connection = framedLocalSocket(socket, 'another process', {
      opened: () => {},
      frame: (bytes) => handlers.frame(bytes),
      closed: (error) => handlers.closed(error),
    })
    const handlers = workers.accept(connection)
  })
}

/** Returns the function that accepts the connections of a shared server. */
export function sharedServerListener(server: object): Listener {
  return listenersByServer.get(server) as Listener
}

/** Calls `listener` when a shared server has become current, or has ceased to be. */
export function onCatchUpChange(server: object, listener: () => void): void {
  hostsByServer.get(server)?.catchUpListeners.add(listener)
}

/** Returns a link to a shared server of this thread. */
export function linkTo(server: object): HostLink {
  const accept = sharedServerListener(server)
  return { pid: process.pid, connect: (events) => connectInProcess(accept, events, queueMicrotask) }
}

/** Returns links to the processes that may hold a directory. Throws if it is unusable. */
export function holdersOf(dataDir: string): HostLink[] {
  try {
    return lockSockets(dataDir).map(({ name, pid }) => {
      return (pid === process.pid && sharedServers.get(dataDir)) || socketLink(dataDir, name, pid)
    })
  } catch (error) {
    throw directoryProblem(dataDir, error)
  }
}

/** Opens channels to any member, relayed by the process that holds the data directory. */
export function channelsViaDataDir(dataDir: string): OpenChannel {
  // The fallback while no process holds the directory: connecting fails, and the client retries.
  const none = socketLink(dataDir, 'lock', 0)
  return channelsThrough(() => {
    try {
      return holdersOf(dataDir)[0] ?? none
    } catch {
      return none
    }
  })
}

/**
 * Resolves with the status of the server that runs in a directory, for an operator's command. Its
 * `addresses` include that server, even before it has joined a cluster.
 */
export async function statusIn(dataDir: string): Promise<ServerStatus> {
  for (const holder of holdersOf(dataDir)) {
    const { pid } = holder
    const status = await new Promise<ServerStatus | null>((answer, reject) => {
      const connection = attach(holder, { kind: 'attach', startedAt: 0 }, later, {
        reported: ({ status, address }) => {
          connection.close()
          const own = status.addresses[status.id] ?? address
          answer({ ...status, addresses: { ...status.addresses, [status.id]: own } })
        },
        ended: (isExclusive) => {
          if (!isExclusive) return answer(null)
          const problem = `process ${pid} runs the member in ${dataDir}, and does not share it`
          reject(new DirectoryError('LOCKED', `${problem}; pass its address as --servers`, pid))
        },
      })
    })
    if (status !== null) return status
  }
  throw new DirectoryError('UNUSABLE', `no member is running in ${dataDir}; start it first`, null)
}

/** Starts a timer, and returns the function that cancels it. */
export function later(delayMs: number, callback: () => void): () => void {
  const timer = setTimeout(callback, Math.min(delayMs, 2 ** 31 - 1))
  return () => clearTimeout(timer)
}

function socketLink(dataDir: string, name: string, pid: number): HostLink {
  const connect: HostLink['connect'] = (events) => {
    let framed: Connection | null = null
    const early: Uint8Array[] = []
    const socket = connectToLock(dataDir, name, (usable) => {
      let [hasBytes, hasFrame] = [false, false]
      usable.once('data', () => {
        hasBytes = true
      })
      framed = framedLocalSocket(usable, `process ${pid}`, {
        opened: () => events.opened(),
        frame: (bytes) => {
          hasFrame = true
          events.frame(bytes)
        },
        // Bytes without a frame are the process id of a lock holder that does not share its server.
        closed: (error) => events.closed(hasBytes && !hasFrame ? lockedBy(dataDir, pid) : error),
      })
      for (const frame of early.splice(0)) framed.send(frame)
    })
    if (framed !== null) return framed
    // On Windows, frames are buffered until the process behind the socket is verified.
    socket.on('close', () => framed ?? events.closed(socket.errored))
    return {
      remote: `process ${pid}`,
      send: (frame) => framed?.send(frame) ?? early.push(frame) > 0,
      close: () => (framed === null ? void socket.destroy() : framed.close()),
    }
  }
  return { pid, connect }
}
