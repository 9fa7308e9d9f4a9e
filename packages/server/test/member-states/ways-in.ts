/**
 * The ways into the member `c`. Each function tries one, and resolves with `yes` if it gets what it
 * asks for, and with `empty` if it is told that the key does not exist. Otherwise it rejects.
 */
import { connectStore, openAdmin } from 'kontiki'
import { ObservingClient } from 'kontiki/internal/api/open-client/index.js'
import { memberOf, type RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { serveEtcd } from '../../src/etcd/index.ts'
import { serveConsole } from '../../src/page/embedded.ts'
import { bytesOf, EtcdClient } from '../etcd/client.ts'
import { type Cluster, importBuilt, key, value } from './cluster.ts'

export interface Ports {
  readonly cluster: Cluster
  /** Null for a member in a thread, which has no such port. */
  readonly etcdPort: number | null
  readonly consoleUrl: string
}

export interface Attempt extends Ports {
  /** The caller's name and password; '' for a caller without a login. */
  readonly user: string
  readonly signal: AbortSignal
}

type Outcome = 'yes' | 'empty'

export async function openPorts(cluster: Cluster): Promise<Ports> {
  const store = cluster.member('c')
  const member = memberOf(store) as RunningStore | undefined
  if (member === undefined) {
    const built = await importBuilt('server/dist/page/embedded.js')
    return { cluster, etcdPort: null, consoleUrl: await built.serveConsole(store) }
  }
  const settings = { clients: [{ host: '127.0.0.1', port: 0 }], onError: () => {} }
  return {
    cluster,
    etcdPort: await serveEtcd(member, settings),
    consoleUrl: await serveConsole(store),
  }
}

export const base64 = (text: string): string => Buffer.from(text).toString('base64')

function yesIf(isSo: boolean): Outcome {
  if (isSo) return 'yes'
  throw new Error('no')
}

function outcomeOf(text: string): Outcome {
  return text.includes(value) || text.includes(base64(JSON.stringify(value))) ? 'yes' : 'empty'
}

async function textOf(answer: Promise<Response>): Promise<string> {
  const response = await answer
  yesIf(response.ok)
  return response.text()
}

/** Reads a stream until a part contains the text. */
async function findIn(answer: Promise<Response>, wanted: string): Promise<Outcome> {
  let text = ''
  for await (const part of (await answer).body ?? []) {
    text += Buffer.from(part).toString()
    if (text.includes(wanted)) return 'yes'
  }
  return yesIf(false)
}

export function nativeSettings({ cluster, user, signal }: Attempt) {
  const login = user === '' ? {} : { login: { user, password: user } }
  return { servers: cluster.addresses.c ?? '', signal, ...login }
}

export function postToGateway(attempt: Attempt, path: string, body: object, authorization = '') {
  const { etcdPort, signal } = attempt
  const settings = { method: 'POST', body: JSON.stringify(body), signal }
  const headers = authorization === '' ? {} : { authorization }
  return fetch(`http://127.0.0.1:${etcdPort}/v3/${path}`, { ...settings, headers })
}

export async function tokenOf(attempt: Attempt): Promise<string> {
  const { user: name } = attempt
  if (name === '') return ''
  const answer = await postToGateway(attempt, 'auth/authenticate', { name, password: name })
  const text = await answer.text()
  // etcd's clients continue without a token after this error.
  if (text.includes('authentication is not enabled')) return ''
  yesIf(answer.ok)
  return JSON.parse(text).token
}

export function askConsole({ consoleUrl, user, signal }: Attempt, path: string, body?: object) {
  const headers = user === '' ? {} : { authorization: `Basic ${base64(`${user}:${user}`)}` }
  const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
  return fetch(consoleUrl.replace('#cluster', `${path}?token`), { headers, signal, ...post })
}

async function withEtcd(attempt: Attempt, act: (client: EtcdClient) => Promise<Outcome>) {
  const client = new EtcdClient(attempt.etcdPort ?? 0)
  return act(client).finally(() => client.close())
}

async function withClient<Client extends { close(): Promise<void> }>(
  client: Client,
  act: (client: Client) => Promise<Outcome>,
): Promise<Outcome> {
  return act(client).finally(() => client.close())
}

/** The signal of an attempt ends its calls. */
const timeoutMs = 60_000

const staleRange = { key: base64(key), serializable: true }

/** These need no login. */
export const probes = {
  health: async ({ cluster }) => yesIf(cluster.member('c').health().ok),
  ready: ({ cluster, signal }) =>
    cluster
      .member('c')
      .ready({ signal })
      .then(() => yesIf(true)),
  readyz: async ({ etcdPort, signal }) => {
    return yesIf((await fetch(`http://127.0.0.1:${etcdPort}/readyz`, { signal })).ok)
  },
  serving: (attempt) =>
    withEtcd(attempt, async (client) => {
      const types = ['HealthCheckRequest', 'HealthCheckResponse'] as const
      const path = '/grpc.health.v1.Health/Check'
      return yesIf((await client.call(path, types, {}, {}, attempt.signal)).status === 1)
    }),
} satisfies Record<string, (attempt: Attempt) => Promise<Outcome>>

export const waysIn = {
  /** The library's client, which knows only `c`. A stale read follows no redirect. */
  stale: (attempt) =>
    withClient(connectStore(nativeSettings(attempt)), async (store) => {
      return outcomeOf(JSON.stringify(await store.get(key, { consistency: 'stale', timeoutMs })))
    }),
  put: (attempt) =>
    withClient(connectStore(nativeSettings(attempt)), async (store) => {
      return yesIf(Boolean(await store.put('other', 1, { timeoutMs })))
    }),
  members: (attempt) =>
    withClient(openAdmin(nativeSettings(attempt)), async (admin) => {
      return yesIf((await admin.members({ timeoutMs })).members.length > 0)
    }),
  /** The latest entries of the log of `c`. */
  observe: (attempt) => {
    const { servers, login } = nativeSettings(attempt)
    return withClient(new ObservingClient([servers], undefined, login), async (client) => {
      const { signal } = attempt
      while (!signal.aborted) {
        if (await client.observe(servers, 0).catch(() => null)) return 'yes'
        await new Promise((resolve) => setTimeout(resolve, 100))
      }
      return yesIf(false)
    })
  },
  grpc: (attempt) =>
    withEtcd(attempt, async (client) => {
      const token = await tokenOf(attempt)
      const types = ['RangeRequest', 'RangeResponse'] as const
      const request = { key: bytesOf(key), serializable: true }
      const headers = token === '' ? {} : { token }
      const { kvs } = await client.call('KV/Range', types, request, headers, attempt.signal)
      return outcomeOf(Buffer.from(kvs[0]?.value ?? []).toString())
    }),
  gateway: async (attempt) => {
    const token = await tokenOf(attempt)
    return outcomeOf(await textOf(postToGateway(attempt, 'kv/range', staleRange, token)))
  },
  /**
   * What `etcdctl snapshot save` calls. The snapshot is refused because it would lack the files,
   * but only after the checks of the user and of the member's data.
   */
  snapshot: async (attempt) => {
    const token = await tokenOf(attempt)
    return findIn(postToGateway(attempt, 'maintenance/snapshot', {}, token), 'would lack files')
  },
  /** The console's first page, with the health of all members. */
  overview: async (attempt) => {
    const answer = await askConsole(attempt, 'console/health', { after: 0 })
    return yesIf(answer.ok)
  },
  console: async (attempt) => {
    const request = { key: base64(key), revision: 0 }
    return outcomeOf(await textOf(askConsole(attempt, 'console/key', request)))
  },
  backup: (attempt) => findIn(askConsole(attempt, 'console/backup', {}), 'kontiki backup'),
  /** The animation shows the log of any member. */
  animation: (attempt) => findIn(askConsole(attempt, 'events'), '"commitIndex"'),
} satisfies Record<string, (attempt: Attempt) => Promise<Outcome>>

/** The ways that need a port for etcd's clients. */
export const waysOfEtcd: readonly string[] = ['readyz', 'serving', 'grpc', 'gateway', 'snapshot']
