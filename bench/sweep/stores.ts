/** Opens Kontiki's store: as a member, as a member in a thread, or as a client of servers. */
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin, openStore, type Store, type StoreMachines } from 'kontiki'
import { defineDatabase } from 'kontiki/sqlite'
import { Group } from '../load/group.mjs'
import type { OtherMembers } from './other-member.ts'
import { timeoutMs, until } from './repetition.ts'
import { serve } from './served-cluster.ts'
import type { Trial } from './trial.ts'

export type Access = 'member' | 'thread' | 'client'

/** With `migrations`, the store has the machine `db`. A client does not run them. */
export async function openStoreBy(
  trial: Trial,
  access: Access,
  migrations?: readonly string[],
): Promise<Store> {
  if (access !== 'client') return openMember(trial, access === 'thread', migrations)
  const { address } = await serve(trial, 'served', migrations !== undefined)
  const machines: StoreMachines = migrations === undefined ? {} : { db: defineDatabase() }
  const store = connectStore({ servers: address, timeoutMs, machines })
  trial.atEnd(() => store.close())
  await store.ready()
  return store
}

async function openMember(
  trial: Trial,
  thread: boolean,
  migrations?: readonly string[],
): Promise<Store> {
  const machines: StoreMachines = migrations ? { db: defineDatabase({ migrations }) } : {}
  const open = async (place: object): Promise<Store> => {
    const dataDir = trial.path('data')
    const store = await openStore({ dataDir, timeoutMs, machines, thread, ...place })
    trial.atEnd(() => store.close())
    await store.ready()
    return store
  }
  if (trial.members === 1) return open({})
  const ports = await freePorts(trial.members)
  const servers = ports.map((port, at) => `s${at}=127.0.0.1:${port}`).join()
  const others = await Group.start('sweep/other-member.js', {}, trial.members - 1)
  trial.atEnd(() => others.stop())
  const [store] = await Promise.all([
    open({ id: `s${trial.members - 1}`, servers, bootstrap: true }),
    others.askAll('open', { servers, migrations } satisfies OtherMembers),
  ])
  await handOver(others, servers)
  return store
}

/** Makes one of the other members the leader, unless it already is. */
async function handOver(others: Group, servers: string): Promise<void> {
  const admin = openAdmin({ servers })
  await until('another member leads', async () => {
    if ((await others.askAll<boolean>('leads')).includes(true)) return true
    await admin.transferLeadership('s0')
    return false
  }).finally(() => admin.close())
}
