/** A simulated cluster whose programs run inside its members, as with `openStore`. */

import type { StoreClusterSettings } from '@kontiki/testing'
import type { Cluster } from '@kontiki/testing/internal/cluster.js'
import { jsonCodec, Store } from 'kontiki'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { vi } from 'vitest'
import { open } from './queues.ts'

/** The delay of each message. */
export const delayMs = 2

/** Resolves with the result of `open`, the members' own stores, and the simulated hardware. */
export async function openMembers(settings: Partial<StoreClusterSettings> = {}) {
  const started = vi.spyOn(StoreConnection.prototype, 'readFrom')
  const opened = open({ snapshots: { logEntriesMax: 100_000 }, ...settings })
  const { cluster } = opened
  const members = started.mock.contexts.map((one) => new Store(one as StoreConnection, jsonCodec()))
  started.mockRestore()
  const { extend } = cluster as unknown as typeof Cluster.prototype
  const world = extend.bind(cluster)((own) => own)
  world.connections.options = { ...world.connections.options, delayMs: () => delayMs }
  // A member's calls do not make simulated time pass, but a client's sleep does.
  opened.eve.sleep(86_400_000).catch(() => {})
  await cluster.run(3000)
  const followerAt = cluster.serverIds.findIndex((id) => id !== cluster.leader)
  const followerId = cluster.serverIds[followerAt] as string
  return { ...opened, world, members, followerId, follower: members[followerAt] as Store }
}
