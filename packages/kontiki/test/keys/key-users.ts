/** Two programs that keep numbers in a simulated store. */

import { openCluster } from '@kontiki/testing'
import { onTestFinished } from 'vitest'

export function open() {
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close())
  const leader = async () => {
    await cluster.until(() => cluster.leader !== null)
    return cluster.leader as string
  }
  const status = () => cluster.status(cluster.leader as string)
  const [ada, bob] = [cluster.connect<number>('ada'), cluster.connect<number>('bob')]
  return { cluster, leader, status, ada, bob }
}
