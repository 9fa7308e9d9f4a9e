/** The example service in kubernetes-app.yaml, under steady orders. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Customer } from './customer.js';
import { manual, until } from './namespace.js';
import { bridgeAddress } from './network.js';
const paymentsPort = 8080;
export async function startPaymentProvider() {
    const server = createServer((_request, response) => response.end());
    await once(server.listen(paymentsPort, bridgeAddress), 'listening');
}
/** Deploys the service as the guide does, with our payment provider and a higher rate limit. */
async function apply(namespace) {
    const payments = `PAYMENTS_URL=http://${bridgeAddress}:${paymentsPort}`;
    const variables = `${payments} --from-literal REQUESTS_PER_MINUTE=10000`;
    await namespace.run(manual('deployApp').replace(/PAYMENTS_URL=\S+/, variables));
}
async function deploy(namespace, readyPods) {
    await apply(namespace);
    await namespace.ready(readyPods);
    return Customer.start(namespace);
}
/** Starts app-3 last, so that the other three pods are the voters. */
async function deployWithKnownVoters(namespace) {
    const customer = await deployThree(namespace);
    await namespace.scale('app', 4);
    return customer;
}
async function deployThree(namespace) {
    await namespace.run("sed -i 's/replicas: 4/replicas: 3/' kubernetes-app.yaml");
    return deploy(namespace, 3);
}
export async function rollOutWithOnePodDown(namespace) {
    const customer = await deployWithKnownVoters(namespace);
    const old = namespace.pods;
    const oldUid = namespace.pod('app-0')?.metadata.uid;
    const comeBackLast = async () => {
        await namespace.ready(3, old);
        await until('app-0 is replaced', () => namespace.pod('app-0')?.metadata.uid !== oldUid);
        namespace.bringBack('app-0');
    };
    // An update begins with the highest number, so it does not wait for this pod.
    namespace.takeDown('app-0');
    await namespace.ready(3);
    await customer.served();
    await customer.withoutFailures(async () => {
        await Promise.all([namespace.run(manual('rollOut')), comeBackLast()]);
        await namespace.ready(4, old);
    });
    return customer.audit();
}
export async function restartTwoOfThree(namespace) {
    const customer = await deployThree(namespace);
    const old = namespace.pods;
    namespace.takeDown('app-0');
    await namespace.ready(2);
    await namespace.run('kubectl delete pod app-1 app-2');
    await namespace.ready(2, old);
    await customer.served();
    namespace.bringBack('app-0');
    await namespace.ready(3);
    return customer.audit();
}
export async function updateByEvictions(namespace) {
    const customer = await deployThree(namespace);
    const old = namespace.pods;
    const evict = (pod) => {
        const command = manual('evict').replace('/default/', `/${namespace.name}/`);
        return namespace.run(command.replaceAll('app-2', pod));
    };
    const budgetAllows = (count) => {
        const condition = `jsonpath={.status.disruptionsAllowed}=${count}`;
        return namespace.run(`kubectl wait pdb/app --for '${condition}' --timeout 4m`);
    };
    await namespace.run(manual('useEvictions'));
    await namespace.run('kubectl set env statefulset/app VERSION=2');
    namespace.takeDown('app-0');
    await budgetAllows(0);
    await assert.rejects(evict('app-2'), /disruption budget/);
    namespace.bringBack('app-0');
    await namespace.ready(3);
    await customer.withoutFailures(async () => {
        for (const { metadata } of old) {
            await budgetAllows(1);
            await evict(metadata.name);
        }
        await namespace.ready(3, old);
    });
    assert.equal(await namespace.run('kubectl exec app-2 -- printenv VERSION'), '2');
    return customer.audit();
}
export async function stopWhileLoading(namespace) {
    await namespace.run("sed -i 's/replicas: 4/replicas: 1/' kubernetes-app.yaml");
    await apply(namespace);
    await until('app-0 has started', () => namespace.pod('app-0')?.status.message === 'has started');
    // A pod that misses SIGTERM stays for its grace period of 60 seconds.
    await namespace.run('kubectl delete pod app-0 --timeout 45s');
}
export async function loseVolume(namespace) {
    const customer = await deployWithKnownVoters(namespace);
    const volume = () => namespace.run("kubectl get pvc data-app-1 -o 'jsonpath={.metadata.uid}'");
    const lost = await volume();
    namespace.takeDown('app-1');
    await namespace.ready(3);
    await customer.served();
    await customer.withoutFailures(async () => {
        await namespace.run(manual('replaceVolume'));
        namespace.bringBack('app-1');
        await namespace.ready(4);
    });
    assert.notEqual(await volume(), lost);
    return customer.audit();
}
export async function scaleToSixAndBack(namespace) {
    const customer = await deploy(namespace, 4);
    namespace.assertSpread([1, 1, 2]);
    await customer.withoutFailures(async () => {
        await namespace.scale('app', 6);
        namespace.assertSpread([2, 2, 2]);
        await moveVotesToHighestPods(namespace);
        await namespace.scale('app', 4);
    });
    return customer.audit();
}
/** Of six pods, restarts the first three, which hand their votes to the other three. */
async function moveVotesToHighestPods(namespace) {
    const old = namespace.pods;
    await namespace.run('kubectl delete pod app-0 app-1 app-2');
    await namespace.ready(3, old);
}
async function assertRestoreRefusesMistakes(namespace) {
    await namespace.run('head -c -1 store.backup >short.backup');
    const damaged = manual('restore').replace('store.backup', 'short.backup');
    await assert.rejects(namespace.run(damaged, 'app\n'), /cannot be restored.*not changed app/s);
    await assert.rejects(namespace.run(manual('restore'), 'no\n'), /not confirmed.*not changed app/s);
}
export async function restoreNightlyBackup(namespace) {
    const customer = await deploy(namespace, 4);
    const backupBeganAt = Date.now();
    await namespace.run(manual('backUp'));
    const backupEndedAt = Date.now();
    await customer.withoutFailures(async () => {
        await namespace.run(manual('download'));
        await assertRestoreRefusesMistakes(namespace);
    });
    assert.equal(await namespace.run('stat --format %a store.backup'), '600');
    // If the restore to four pods left the last two volumes, those would hold the old majority.
    await namespace.scale('app', 6);
    await moveVotesToHighestPods(namespace);
    const old = new Set(namespace.pods.map(({ metadata }) => metadata.uid));
    const hasOldPod = () => namespace.pods.some(({ metadata }) => old.has(metadata.uid));
    const [stoppedAt] = await Promise.all([
        until('the old pods have stopped', () => !hasOldPod() && Date.now()),
        namespace.run(manual('restore'), 'app\n'),
    ]);
    await namespace.scale('app', 6);
    return customer.audit(({ sentAt, acknowledgedAt }) => {
        if (acknowledgedAt < backupBeganAt || acknowledgedAt > stoppedAt)
            return true;
        return sentAt > backupEndedAt ? false : null;
    });
}
