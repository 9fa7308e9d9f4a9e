/** One of three Socket.IO servers, with the adapter of Kontiki or with the one for Redis. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { type MemberStore, openStore } from 'kontiki'
import { createAdapter } from 'kontiki/socket.io'
import { Server } from 'socket.io'
import { answerParent, fromParent } from '../load/group.mjs'
import { loadFromPeer } from './peer-packages.ts'

const broadcastsPerTurn = 100

const { place, redisPort, payloadBytes } = fromParent<{
  redisPort?: number
  payloadBytes: number
}>()
const text = 'x'.repeat(payloadBytes)
const httpServer = createServer()
const io = new Server(httpServer)
let store: MemberStore | undefined
let sent = 0

answerParent({
  async start(): Promise<void> {
    if (redisPort === undefined) {
      store = await openStore(place)
      await store.ready()
      io.adapter(createAdapter(store))
    } else {
      const peer = loadFromPeer('socket.io', '@socket.io/redis-adapter')
      const publisher = new Redis(redisPort, '127.0.0.1')
      io.adapter(peer.createAdapter(publisher, publisher.duplicate()))
    }
    await once(httpServer.listen(0, '127.0.0.1'), 'listening')
  },
  port: (): number => (httpServer.address() as AddressInfo).port,
  follows: (): boolean => store?.server.status().role !== 'leader',
  clients: async (): Promise<number> => (await io.fetchSockets()).length,
  async broadcast({ count }: { count: number }): Promise<void> {
    for (let done = 1; done <= count; done++) {
      io.emit('news', { number: sent++, text })
      if (done % broadcastsPerTurn === 0) await nextTurn()
    }
  },
  totals(): { entries: number; cpuUs: number } {
    const { user, system } = process.cpuUsage()
    return { entries: store?.server.status().lastApplied ?? 0, cpuUs: user + system }
  },
})
