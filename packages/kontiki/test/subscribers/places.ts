/** The places from which a program can use a real member, and what that member holds for it. */
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { alias, directory, kontiki, open, storeApi } from '../../../../test/harness/built-stores.ts'
import { prefix } from '../../../../test/harness/store-requests.ts'
import { writeCertificates } from '../../../server/src/certificates/authority.ts'
import type { MemberStore, Store } from '../../src/index.ts'
import type { AccessChange } from '../../src/store/machine/index.ts'
import type { RunningStore } from '../../src/store/open-store/index.ts'

export interface Place {
  readonly member: MemberStore
  /** Returns the program's store. In a member or a thread, that is `member`. */
  connect(): Promise<Store>
  /** Counts the member's watches, and the requests that wait for them. */
  watchCount(): number
}

const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true }

const runningOf = (member: MemberStore) => storeApi.memberOf(member) as unknown as RunningStore

async function openPlace(
  settings: object,
  connect: (member: MemberStore) => Promise<Store> | Store,
) {
  const member = await open({ ...alone, dataDir: directory(), ...settings })
  await member.ready()
  const ownWatches = () => ('thread' in settings ? 0 : runningOf(member).machine.watches.size)
  const watchCount = () => ownWatches() + (member.server.status().watchesWaiting ?? Number.NaN)
  return { member, connect: async () => connect(member), watchCount }
}

function clientOf(member: MemberStore, settings: object = {}): Store {
  const { address } = member.server
  const client = kontiki.connectStore({ servers: address, timeoutMs: 60_000, ...settings })
  onTestFinished(() => client.close())
  return client
}

function openWithCertificates(): Promise<Place> {
  const folder = directory()
  writeCertificates(folder, [{ name: 'a', host: '127.0.0.1' }, { name: 'shop' }], 30)
  const connect = (member: MemberStore) => clientOf(member, { tls: join(folder, 'shop') })
  return openPlace({ tls: join(folder, 'a') }, connect)
}

const accessChanges: readonly AccessChange[] = [
  { action: 'addUser', user: 'root', passwordHash: '' },
  { action: 'grantRole', user: 'root', role: 'root' },
  { action: 'addRole', role: 'shop' },
  { action: 'grantPermission', role: 'shop', type: 'readWrite', keys: prefix('') },
  { action: 'addUser', user: 'shop', passwordHash: '' },
  { action: 'grantRole', user: 'shop', role: 'shop' },
  { action: 'enable', secret: 'a secret for the tokens of members' },
]

function openWorker(): Promise<Place> {
  const dataDir = directory()
  return openPlace({ dataDir }, () => open({ ...alone, dataDir: alias(dataDir) }))
}

async function withAccessControl(place: Place): Promise<Place> {
  for (const change of accessChanges) {
    await runningOf(place.member).propose({ kind: 'access', change })
  }
  return place
}

export const places: Record<string, () => Promise<Place>> = {
  member: () => openPlace({}, (member) => member),
  thread: () => openPlace({ thread: true }, (member) => member),
  worker: openWorker,
  'worker under access control': () => openWorker().then(withAccessControl),
  client: () => openPlace({}, (member) => clientOf(member)),
  'client with a certificate': openWithCertificates,
  'client with a role': () => openWithCertificates().then(withAccessControl),
}
