/** Two programs that keep numbers in a simulated store. */
import { onTestFinished } from 'vitest'
import { openCluster } from '../../src/index.ts'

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
