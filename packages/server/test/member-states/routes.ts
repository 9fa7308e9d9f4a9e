/** All routes into a member, each under the column of the table that stands for it. */

import { clientMethods, requestOf } from 'kontiki/internal/consensus/wire/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { channelsOf } from '../../../kontiki/src/api/settings/index.ts'
import { callNames } from '../../src/console/routes.ts'
import { methodsOf } from '../../src/etcd/index.ts'
import { EtcdBackend } from '../../src/etcd/services/backend.ts'
import { EtcdClient } from '../etcd/client.ts'
import { type Attempt, askConsole, base64 } from './ways-in.ts'

const native = (names: string) => names.split(' ').map((name) => `native ${name}`)
const ofConsole = (names: string) => names.split(' ').map((name) => `console ${name}`)
const etcd = (service: string, names: string) =>
  names.split(' ').map((name) => `etcd /${service}/${name}`)

/** These show no keys. An operator needs them most while a member is not current. */
export const openRoutes: readonly string[] = [
  ...native('login status'),
  ...etcd('etcdserverpb.Maintenance', 'Status'),
  ...etcd('etcdserverpb.Lease', 'LeaseTimeToLive'),
  ...etcd('grpc.health.v1.Health', 'Check Watch'),
  ...ofConsole('health'),
]

export const routesByColumn: Readonly<Record<string, readonly string[]>> = {
  stale: native('query watch'),
  put: native('register command keepAlive closeSession'),
  members: native('admin'),
  observe: native('readSnapshot'),
  // The gateway calls the same handlers.
  grpc: [
    ...etcd('etcdserverpb.KV', 'Range RangeStream Put DeleteRange Txn Compact'),
    ...etcd('etcdserverpb.Watch', 'Watch'),
    ...etcd('etcdserverpb.Lease', 'LeaseGrant LeaseRevoke LeaseKeepAlive LeaseLeases'),
    ...etcd('v3lockpb.Lock', 'Lock Unlock'),
    ...etcd('v3electionpb.Election', 'Campaign Proclaim Leader Observe Resign'),
    ...etcd('etcdserverpb.Auth', 'Authenticate AuthStatus AuthEnable AuthDisable'),
    ...etcd('etcdserverpb.Auth', 'UserList UserGet UserAdd UserChangePassword UserDelete'),
    ...etcd('etcdserverpb.Auth', 'UserGrantRole UserRevokeRole RoleList RoleGet RoleAdd'),
    ...etcd('etcdserverpb.Auth', 'RoleDelete RoleGrantPermission RoleRevokePermission'),
    ...etcd('etcdserverpb.Cluster', 'MemberList MemberAdd MemberRemove MemberUpdate MemberPromote'),
    ...etcd('etcdserverpb.Maintenance', 'Defragment Hash HashKV MoveLeader Alarm Downgrade'),
  ],
  snapshot: etcd('etcdserverpb.Maintenance', 'Snapshot'),
  console: [
    ...ofConsole('keys key leases locks tasks queues jobs job sql tables table'),
    ...ofConsole('run retry cancel pause resume retryAll clear put delete release'),
  ],
  backup: ofConsole('backup transfer'),
}

/** Returns the routes that the product has. */
export function routesOf(member: RunningStore): string[] {
  const methods = methodsOf(new EtcdBackend(member), { clients: [], onError: () => {} })
  return [
    ...native(Object.keys(clientMethods).join(' ')),
    ...Object.keys(methods).map((path) => `etcd ${path}`),
    ...ofConsole(callNames.join(' ')),
  ]
}

const nativeFields = {
  ...{ clientId: 1, sequenceNum: 1, lowestUnanswered: 1, command: Uint8Array.of(1) },
  ...{ query: Uint8Array.of(1), consistency: 'stale', origin: '', originTerm: 0, ticket: 0 },
  ...{ json: JSON.stringify({ kind: 'members' }), lastIndex: 0, offset: 0 },
}

const consoleFields = {
  ...{ key: base64('other'), prefix: '', from: '', value: '', revision: 0, modRevision: 0 },
  ...{ createRevision: 1, skip: 0, queue: 'q', job: 'j', task: 't', state: 'failed', to: 'a' },
  ...{ database: 'db', table: 't', sql: 'SELECT 1' },
}

function isServedNatively({ cluster, signal }: Attempt, method: string): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isServed: boolean): void => {
      resolve(isServed)
      channel.close()
    }
    const channel = channelsOf()(cluster.addresses.c ?? '', {
      opened: () => void channel.send(requestOf(method as never, 1, nativeFields as never)),
      message: ({ status }) => end(status === 'ok'),
      nonsense: () => end(false),
      closed: () => end(false),
    })
    signal.addEventListener('abort', () => end(false))
  })
}

async function isServedByEtcd({ etcdPort, signal }: Attempt, path: string): Promise<boolean> {
  if (etcdPort === null) return false
  const client = new EtcdClient(etcdPort)
  const stream = client.stream(path, ['StatusRequest', 'MoveLeaderResponse'])
  signal.addEventListener('abort', () => stream.cancel())
  stream.send({})
  stream.end()
  const response = await stream.next().catch(() => null)
  client.close()
  return response !== null
}

/** Sends a route some request without a login, and returns whether that has succeeded. */
export async function isServed(attempt: Attempt, route: string): Promise<boolean> {
  const [port, name = ''] = route.split(' ')
  if (port === 'native') return isServedNatively(attempt, name)
  if (port === 'etcd') return isServedByEtcd(attempt, name)
  const response = await askConsole(attempt, `console/${name}`, consoleFields).catch(() => null)
  return response?.ok === true
}
