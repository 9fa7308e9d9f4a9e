/**
 * `kontiki serve --page`: shows the whole cluster on a page of one of its servers. That server asks
 * all of them several times a second what they do, but only while the page is open.
 */
import type { IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { openAdmin, type TlsSetting } from 'kontiki'
import { type HostAndPort, hostAndPort } from 'kontiki/internal/base/server-address.js'
import { credentialsOf, ObservingClient } from 'kontiki/internal/library'
import type { Observation } from 'kontiki/internal/replica'
import { anonymous } from 'kontiki/internal/store'
import type { RunningStore } from 'kontiki/internal/store-api'
import { certifiedUser, type StoreGuard } from 'kontiki/internal/store-api'
import { certifiedNameOf } from 'kontiki/internal/transport'
import type { StoreServer } from '../cli/arguments.ts'
import { ClusterPage, type ShownServer } from './server.ts'

/** Time between two questions to a server. */
const askEveryMs = 100

/** The answers of all servers arrive within this time. */
const sortingMs = 300

/** Opens the page, and closes it with the server. Resolves to its address. */
export async function openStorePage(
  address: string,
  { server, guard }: RunningStore,
  listed: readonly StoreServer[],
  tls?: TlsSetting,
): Promise<string> {
  const client = new ObservingClient(
    listed.map(({ address }) => address),
    tls,
    guard.memberProof,
  )
  const addresses = (): Readonly<Record<string, string>> => {
    const members = Object.entries(server.status().addresses).filter(([, one]) => one !== '')
    // A listed server may have been removed.
    const known = members.length > 0 ? members : listed.map(({ id, address }) => [id, address])
    return Object.fromEntries(known)
  }
  const page = new ClusterPage({
    servers: () => {
      return Object.entries(addresses()).map(([id, address]) => {
        return new RemoteServer(client, id, () => addresses()[id] ?? address)
      })
    },
    words: ['transfer'],
    perform: async (line) => {
      const [word, id = ''] = line.split(' ')
      if (word !== 'transfer') throw new Error(`there is no command ${word}`)
      const admin = openAdmin({
        servers: Object.values(addresses()),
        tls,
        login: guard.memberProof,
      })
      await admin.transferLeadership(id, { timeoutMs: 5000 }).finally(() => admin.close())
    },
    sortingMs,
    admit: (request) => admitRoot(guard, server, request),
    tls: credentialsOf(tls),
  })
  server.on('closed', () => {
    page.close()
    void client.close()
  })
  return await page.open(hostAndPort(address, 0) as HostAndPort)
}

/** With access control, the page needs the role root, because it shows the entries of the log. */
async function admitRoot(
  { access, passwords, hasOldUsers }: StoreGuard,
  server: RunningStore['server'],
  { headers, socket }: IncomingMessage,
): Promise<() => boolean> {
  // A server that waits to join has no proof of a member, and thus sees only what is public.
  if (hasOldUsers && server.status().part !== 'joining') return () => false
  const [, basic = ''] = /^Basic (\S+)$/i.exec(headers.authorization ?? '') ?? []
  const [name = '', ...rest] = Buffer.from(basic, 'base64').toString().split(':')
  const address = socket.remoteAddress ?? ''
  const user =
    name === ''
      ? certifiedUser(certifiedNameOf(socket))
      : await passwords.check(name, rest.join(':'), address).catch(() => anonymous)
  return () => access.refusalOf(user, 'root') === null
}

/** A server that is asked over the network what it does. */
class RemoteServer implements ShownServer {
  readonly id: string
  readonly name: string
  isRunning = true
  readonly #client: ObservingClient
  /** Its current address, which changes if the server is moved. */
  readonly #address: () => string
  #observer: ((observation: Observation) => void) | null = null
  #isAsking = false
  /** The number of the last observation; 0 to begin with the whole state. */
  #last = 0
  /** How much later the clock of the server is, and the time of the question that has shown it. */
  #clock = { aheadMs: 0, precisionMs: Number.POSITIVE_INFINITY }

  constructor(client: ObservingClient, id: string, address: () => string) {
    this.#client = client
    this.id = id
    this.name = id
    this.#address = address
  }

  /** The disk of another machine cannot be read. */
  disk(): null {
    return null
  }

  observe(observer: ((observation: Observation) => void) | null): void {
    this.#observer = observer
    this.#last = 0
    if (!this.#isAsking) void this.#ask()
  }

  async #ask(): Promise<void> {
    this.#isAsking = true
    while (this.#observer !== null) {
      const after = this.#last
      const sentAt = performance.timeOrigin + performance.now()
      try {
        const answer = await this.#client.observe(this.#address(), after)
        this.#setClock(answer.now, sentAt)
        this.isRunning = true
        if (this.#last === after) this.#last = answer.last
        for (const text of answer.observations) this.#report(JSON.parse(text) as Observation)
      } catch {
        this.isRunning = false
        this.#last = 0
      }
      await sleep(askEveryMs)
    }
    this.#isAsking = false
  }

  #setClock(time: number, sentAt: number): void {
    const tookMs = performance.timeOrigin + performance.now() - sentAt
    if (tookMs > this.#clock.precisionMs) return
    this.#clock = { aheadMs: time - sentAt - tookMs / 2, precisionMs: tookMs }
  }

  /** Converts the time to that of this machine, if the clocks differ measurably. */
  #report(observation: Observation): void {
    const { aheadMs, precisionMs } = this.#clock
    const shift = Math.abs(aheadMs) > precisionMs ? aheadMs : 0
    this.#observer?.({ ...observation, at: observation.at - shift })
  }
}
