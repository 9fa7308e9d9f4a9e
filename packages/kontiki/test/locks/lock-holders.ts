/** Three programs that compete for locks, in simulated time. */

import { openCluster, type SimulatedStore } from '@kontiki/testing'
import type { LockHandle } from 'kontiki'
import { onTestFinished } from 'vitest'

export function open(seed = 1) {
  const cluster = openCluster(3, { store: true, seed })
  onTestFinished(() => cluster.close())
  const [ada, bob, eve] = [cluster.connect('ada'), cluster.connect('bob'), cluster.connect('eve')]
  return { cluster, ada, bob, eve }
}

/** Asks for locks, and keeps them until `release`. */
export function hold(store: SimulatedStore, names: string | string[], ttl = '1m') {
  const holder = { lock: null as LockHandle | null, release: (_result?: unknown) => {} }
  const action = (lock: LockHandle) => {
    holder.lock = lock
    return new Promise((resolve) => {
      holder.release = resolve
    })
  }
  return Object.assign(holder, { end: store.lock(names, action, { ttl }).catch((error) => error) })
}
