/** Stands in for the kubelets: registers nodes, and runs the pods that the scheduler assigns. */
import { call, watch } from './api.js';
import { PodWorker } from './pod-worker.js';
/** The zones are unequal, so that pods which only avoid each other's nodes gather in one zone. */
const nodesByZone = { a: 12, b: 2, c: 2 };
export function zoneOf(pod) {
    return pod.spec.nodeName?.split('-')[0];
}
async function register(name, zone) {
    const labels = { 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': zone };
    const capacity = { cpu: '64', memory: '256Gi', pods: '110' };
    await call('POST', 'nodes', { metadata: { name, labels }, status: { capacity } });
}
export async function startNodes(folders) {
    for (const [zone, count] of Object.entries(nodesByZone)) {
        for (let number = 0; number < count; number++)
            await register(`${zone}-${number}`, zone);
    }
    const down = new Set();
    const workers = new Map();
    const pods = await watch('/api/v1/pods', (pod) => {
        if (pod.spec.nodeName === undefined)
            return;
        const { name, namespace, uid, deletionTimestamp } = pod.metadata;
        let worker = workers.get(uid);
        if (worker === undefined) {
            worker = new PodWorker(pod, folders, () => down.has(`${namespace}/${name}`));
            workers.set(uid, worker);
            void worker.run();
        }
        worker.isDeleted = deletionTimestamp !== undefined;
    });
    return { pods, down };
}
