/** Real Socket.IO servers and clients in the process of a test, on one store. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Server } from 'socket.io'
import { io as connectClient } from 'socket.io-client'
import { onTestFinished } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { createAdapter } from '../../src/adapters/socket-io.ts'
import { openStore, type Store, type Telemetry } from '../../src/index.ts'

export async function openMemoryStore(telemetry?: Telemetry) {
  const store = await openStore({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', telemetry })
  onTestFinished(() => store.close())
  await store.ready()
  return store
}

/** Starts a server with one client. `events` has what that client receives. */
export async function startServer(store: Pick<Store, 'channel'>, channel?: string) {
  const errors: Error[] = []
  const adapter = createAdapter(store, { channel, onError: (error) => errors.push(error) })
  const httpServer = createServer()
  const io = new Server(httpServer, { adapter, cleanupEmptyChildNamespaces: true })
  await once(httpServer.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => io.close())
  const url = `http://127.0.0.1:${(httpServer.address() as AddressInfo).port}`

  async function connect(namespace = '/') {
    const client = connectClient(url + namespace, { transports: ['websocket'], forceNew: true })
    onTestFinished(() => void client.close())
    const events: unknown[][] = []
    client.onAny((...event) => events.push(event))
    await new Promise<void>((resolve) => client.once('connect', resolve))
    const socket = await waitFor('the socket', () => io.of(namespace).sockets.get(`${client.id}`))
    const received = (count: number) => waitFor('events', () => events.length >= count && events)
    return { client, socket, events, received }
  }

  return { io, errors, connect, ...(await connect()) }
}

/** Starts two servers, and waits until they know each other. */
export async function startPair() {
  const store = await openMemoryStore()
  const a = await startServer(store)
  const b = await startServer(store)
  for (const { io } of [a, b]) {
    await waitFor('the peer', async () => (await io.sockets.adapter.serverCount()) === 2)
  }
  return { store, a, b }
}
