/**
 * Free ports on this host, for UDP and TCP. Two processes never get the same port: each process
 * reserves blocks of ports by listening on the first port of the block until it ends. A server that
 * restarts therefore finds its port still free.
 *
 * The ports are below the range that systems assign to sockets without a fixed port (from 32768 on
 * Linux, from 49152 elsewhere). Otherwise a client's socket could take the port of a server.
 */
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { createServer, type Server } from 'node:net'

const portRangeStart = 10_000
const portRangeEnd = 32_000
const portsPerBlock = 50
const triesMax = 1000

/** Ports that this process has reserved, and that `freePorts` has not handed out yet. */
const reservedPorts: number[] = []

/** Returns `count` different ports that are free for UDP and TCP, and that stay reserved. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < count) {
    const port = reservedPorts.pop()
    if (port === undefined) {
      await reserveBlock()
      continue
    }
    const server = await tryListen(port)
    server?.close()
    if (server !== null && (await isFree(port))) ports.push(port)
  }
  return ports
}

async function reserveBlock(): Promise<void> {
  for (let tries = 0; tries < triesMax; tries++) {
    const first =
      portRangeStart + portsPerBlock * randomInt((portRangeEnd - portRangeStart) / portsPerBlock)
    // This listener is never closed: it reserves the block until this process ends.
    if ((await tryListen(first)) === null) continue
    for (let port = first + portsPerBlock - 1; port > first; port--) reservedPorts.push(port)
    return
  }
  throw new Error(`no free ports found between ${portRangeStart} and ${portRangeEnd}`)
}

/**
 * Listens on a TCP port of 127.0.0.1. Resolves to null if the port is in use. The listener does not
 * keep the process alive.
 */
function tryListen(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy()).unref()
    server.once('error', () => resolve(null))
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => resolve(server))
  })
}

/** Returns whether a server could bind this UDP port of 127.0.0.1 now. */
export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    socket.once('error', () => {
      socket.close()
      resolve(false)
    })
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () =>
      socket.close(() => resolve(true)),
    )
  })
}
