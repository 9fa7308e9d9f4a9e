/** `kontiki serve` in kubernetes-discovery.yaml and kubernetes.yaml. */
import assert from 'node:assert/strict';
import { manual, until } from './namespace.js';
import { zoneOf } from './nodes.js';
import { isReady } from './objects.js';
/** Returns commands of the manual, for the StatefulSet `kontiki` in place of `app`. */
function forServers(commands) {
    return commands.replace(/\bapp\b/g, 'kontiki');
}
async function kv(namespace, args) {
    const { metadata } = await until('a pod is ready', () => namespace.pods.find(isReady));
    return namespace.run(`kubectl exec ${metadata.name} -- kontiki kv ${args} --timeout 1m`);
}
async function deploy(namespace, commands, spread) {
    await namespace.run(commands);
    await namespace.ready(spread.reduce((sum, count) => sum + count));
    namespace.assertSpread(spread);
    await kv(namespace, 'put color green');
}
/** Takes a backup, overwrites the key, and returns the command that restores the backup. */
async function prepareRestore(namespace) {
    await namespace.run(forServers(manual('backUp') + manual('download')));
    await kv(namespace, 'put color red');
    return forServers(manual('restore')).replace(/ 4$/m, ` ${namespace.pods.length}`);
}
export async function serveWithDiscovery(namespace) {
    await deploy(namespace, manual('deployWithDiscovery'), [1, 1, 2]);
    await namespace.run(manual('backUpInServer'));
    const restore = await prepareRestore(namespace);
    // Without a reader of its output, the script is killed when only some volumes are restored.
    const interrupted = `${restore.trim()} | sed '/restored the volume/q'`;
    await assert.rejects(namespace.run(interrupted, 'kontiki\n'), /The restore is incomplete/);
    await namespace.run(restore, 'kontiki\n');
    assert.equal(await kv(namespace, 'get color'), 'green');
    await namespace.run(restore.replace('store.backup', 'kontiki-before-restore-*'), 'kontiki\n');
    assert.equal(await kv(namespace, 'get color'), 'red');
}
export async function serveWithList(namespace) {
    await deploy(namespace, manual('deployWithList'), [1, 1, 1]);
    await namespace.run('kubectl delete secret kontiki-start');
    await namespace.run(await prepareRestore(namespace), 'kontiki\n');
    const replaceVolume = manual('replaceVolume').replace('app-0 app-2 app-3', 'kontiki-0 kontiki-1');
    await namespace.run(replaceVolume.replaceAll('app-1', 'kontiki-2'));
    await untilRefused(namespace, 'kontiki-2', /--bootstrap or --join must be given/);
    await namespace.run(manual('replaceListedServer'));
    await namespace.ready(3);
    const old = namespace.pods;
    await namespace.run(forServers(manual('rollOut')));
    await namespace.ready(3, old);
    assert.equal(await kv(namespace, 'get color'), 'green');
}
export async function loseZoneWithFiveVoters(namespace) {
    await namespace.run(`sed -i -e 's/replicas: 4/replicas: 5/' \\
    -e 's/^          env:$/&\\n            - { name: KONTIKI_SIZE, value: "5" }/' \\
    kubernetes-discovery.yaml`);
    await deploy(namespace, manual('deployWithDiscovery'), [1, 2, 2]);
    const old = namespace.pods;
    namespace.takeDown('kontiki-0');
    await namespace.run('kubectl rollout restart statefulset kontiki');
    await namespace.ready(4, old);
    namespace.bringBack('kontiki-0');
    await namespace.ready(5, old);
    const fullZone = namespace.pods.map(zoneOf).find((zone, at, all) => all.indexOf(zone) < at);
    for (const pod of namespace.pods) {
        if (zoneOf(pod) === fullZone)
            namespace.takeDown(pod.metadata.name);
    }
    await namespace.ready(3);
    await kv(namespace, 'cas color green blue');
}
async function untilRefused(namespace, pod, reason) {
    const message = () => namespace.pod(pod)?.status.message ?? '';
    await until(`${pod} fails with ${reason}`, () => reason.test(message()));
}
export async function refuseMissingSecrets(namespace) {
    await namespace.run(`sed -i 's/replicas: 4/replicas: 1/' *.yaml
    kubectl create secret generic app --from-literal PAYMENTS_URL=http://127.0.0.1 \\
      --from-literal SESSION_SECRET=$(openssl rand -hex 32)
    kubectl apply -f kubernetes-app.yaml -f kubernetes-discovery.yaml`);
    await untilRefused(namespace, 'app-0', /no value for KONTIKI_SECRET/);
    await untilRefused(namespace, 'kontiki-0', /the secret kontiki does not exist/);
    // The manual's commands create these empty secrets on a host without openssl.
    await namespace.run(`kubectl create secret generic kontiki --from-literal secret=
    kubectl patch secret app --patch '{ "stringData": { "KONTIKI_SECRET": "" } }'`);
    await untilRefused(namespace, 'app-0', /exited with [12]: .*secret/is);
    await untilRefused(namespace, 'kontiki-0', /exited with [12]: .*secret/is);
    await namespace.run(`kubectl set env statefulset/kontiki KONTIKI_DISCOVER- KONTIKI_SECRET-
    kubectl delete pod kontiki-0 --ignore-not-found`);
    await untilRefused(namespace, 'kontiki-0', /KONTIKI_DISCOVER and KONTIKI_SECRET/);
}
