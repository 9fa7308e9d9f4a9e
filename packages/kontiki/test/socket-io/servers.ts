/** Real Socket.IO servers and clients in the process of a test, on one store. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Server } from 'socket.io'
import { io as connectClient } from 'socket.io-client'
import { onTestFinished } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openStore, type Store, type StoreSettings } from '../../src/index.ts'
import { createAdapter, type SocketIoSettings } from '../../src/store/adapters/socket-io.ts'

export async function openMemoryStore(
  settings: Pick<StoreSettings, 'telemetry' | 'quotaBytes'> = {},
) {
  const store = await openStore({
    id: 'a',
    servers: 'a=127.0.0.1:0',
    storage: 'memory',
    timeoutMs: 60_000,
    ...settings,
  })
  onTestFinished(() => store.close())
  await store.ready()
  const { quotaBytes } = settings
  if (quotaBytes !== undefined) {
    await waitFor('the quota', () => store.server.status().machine.quotaBytes === quotaBytes)
  }
  return store
}

/** Starts a server with one client. `events` has what that client receives. */
export async function startServer(
  store: Pick<Store, 'channel'>,
  settings: SocketIoSettings = {},
  create = createAdapter,
) {
  const errors: Error[] = []
  const adapter = create(store, { ...settings, onError: (error) => errors.push(error) })
  const httpServer = createServer()
  const io = new Server(httpServer, { adapter, cleanupEmptyChildNamespaces: true })
  await once(httpServer.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => io.close())
  const url = `http://127.0.0.1:${(httpServer.address() as AddressInfo).port}`

  async function connect(namespace = '/', options: Parameters<typeof connectClient>[1] = {}) {
    const client = connectClient(url + namespace, {
      transports: ['websocket'],
      forceNew: true,
      ...options,
    })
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
export async function startPair(settings?: Parameters<typeof openMemoryStore>[0]) {
  const store = await openMemoryStore(settings)
  const a = await startServer(store, { requestTimeoutMs: 60_000 })
  const b = await startServer(store, { requestTimeoutMs: 60_000 })
  await waitForPeers(a, b)
  return { store, a, b }
}

export async function waitForPeers(...servers: { io: Server }[]): Promise<void> {
  for (const { io } of servers) {
    await waitFor(
      'the peers',
      async () => (await io.sockets.adapter.serverCount()) === servers.length,
    )
  }
}

/** Returns the JSON of all messages that the channel has stored. */
export async function storedText(store: Store): Promise<string> {
  const channel = store.channel('socket.io')
  const end = await channel.publish('end')
  let text = ''
  for await (const { id, message } of channel.subscribe({ after: 0 })) {
    if (id === end.id) break
    text += JSON.stringify(message)
  }
  return text
}
