/** BullMQ, which is installed at its first use. */
import { installPeer, loadFromPeer } from './peer-packages.ts'

export function installBullMq(): void {
  installPeer('bullmq')
}

export function loadBullMq() {
  return loadFromPeer('bullmq', 'bullmq')
}
