/** Stands in for the kubelets: registers nodes, and runs the pods that the scheduler assigns. */
import { call, watch } from './api.ts'
import type { Folders } from './folders.ts'
import type { Pod } from './objects.ts'
import { PodWorker } from './pod-worker.ts'

/** The zones are unequal, so that pods which only avoid each other's nodes gather in one zone. */
const nodesByZone = { a: 12, b: 2, c: 2 }

export interface Nodes {
  readonly pods: ReadonlyMap<string, Pod>
  /** Pods, as `namespace/name`, that are killed and cut off. Their successors do not start. */
  readonly down: Set<string>
}

export function zoneOf(pod: Pod): string | undefined {
  return pod.spec.nodeName?.split('-')[0]
}

async function register(name: string, zone: string): Promise<void> {
  const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone }
  const capacity = { cpu: '64', memory: '256Gi', pods: '110' }
  await call('POST', 'nodes', { metadata: { name, labels }, status: { capacity } })
}

export async function startNodes(folders: Folders): Promise<Nodes> {
  for (const [zone, count] of Object.entries(nodesByZone)) {
    for (let number = 0; number < count; number++) await register(`${zone}-${number}`, zone)
  }
  const down = new Set<string>()
  const workers = new Map<string, PodWorker>()
  const pods = await watch<Pod>('/api/v1/pods', (pod) => {
    if (pod.spec.nodeName === undefined) return
    const { name, namespace, uid, deletionTimestamp } = pod.metadata
    let worker = workers.get(uid)
    if (worker === undefined) {
      worker = new PodWorker(pod, folders, () => down.has(`${namespace}/${name}`))
      workers.set(uid, worker)
      void worker.run()
    }
    worker.isDeleted = deletionTimestamp !== undefined
  })
  return { pods, down }
}
