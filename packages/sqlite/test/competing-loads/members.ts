/** The databases of a simulated service by their roles, and a transaction that shows conflicts. */
import { assert } from 'vitest'
import type { Database } from '../../src/index.ts'
import { openService, type Service } from './service.ts'

export const insert = 'INSERT INTO visits (page) VALUES (?)'
export const pages = 'SELECT group_concat(page) AS pages FROM visits'

export interface Members extends Service {
  readonly all: readonly Database[]
  readonly leader: Database
  readonly follower: Database
  readonly other: Database
  /** Resolves with the simulated time that a call takes. */
  timeOf(call: Promise<unknown>): Promise<number>
}

/** Opens three members, each of which has run a transaction, and so has a pass. */
export async function openMembers(): Promise<Members> {
  const service = await openService(3)
  const { cluster, instances, now } = service
  const all = instances.map(({ machines }) => machines.db)
  for (const db of all) await db.run('DELETE FROM visits')
  for (const db of all) await db.transaction((tx) => tx.run('DELETE FROM visits'))
  const at = cluster.serverIds.indexOf(cluster.leader as string)
  const [leader, follower, other] = [0, 1, 2].map((i) => all[(at + i) % 3])
  assert(leader && follower && other)
  const timeOf = async (call: Promise<unknown>) => {
    const calledAt = now()
    await call
    return now() - calledAt
  }
  return { ...service, all, leader, follower, other, timeOf }
}

/** Fails with `CONFLICT` if any insert or other such transaction gets between its statements. */
export async function checkOut(db: Database, work?: () => Promise<unknown>): Promise<void> {
  await using tx = await db.begin()
  const product = await tx.get<{ stock: number }>('SELECT stock FROM products WHERE id = 1')
  await tx.run('UPDATE products SET stock = ? WHERE id = 1', [Number(product?.stock) + 1])
  await tx.get(`${insert} RETURNING id`, ['checkout'])
  await work?.()
  await tx.commit()
}
