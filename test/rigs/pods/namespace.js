/** The namespace of one scenario, and the shell of an operator who works in it. */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { waitFor } from '@kontiki/testing/internal/process/index.js';
import { call } from './api.js';
import { shell } from './commands.js';
import { kubectlScript } from './container.js';
import { writeKubeconfig } from './control-plane.js';
import { clone } from './folders.js';
import { findBlock } from './manual.js';
import { zoneOf } from './nodes.js';
import { isReady } from './objects.js';
/** The time for one step. Only a failing scenario reaches it. */
const patienceMs = 300_000;
export function manual(name) {
    return findBlock(name, (path) => readFileSync(join(clone, path), 'utf8'));
}
export function until(what, look) {
    return waitFor(what, look, patienceMs, 500);
}
export class Namespace {
    name;
    isOpen = true;
    #cluster;
    #options;
    constructor(name, cluster, options) {
        this.name = name;
        this.#cluster = cluster;
        this.#options = options;
    }
    /** Creates a namespace with the Pod Security level `restricted`, and a copy of deploy/. */
    static async open(name, cluster) {
        const { folders } = cluster;
        const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' };
        if (name !== 'default')
            await call('POST', 'namespaces', { metadata: { name } });
        await call('PATCH', `namespaces/${name}`, { metadata: { labels } });
        const cwd = join(folders.scratch, 'operators', name);
        cpSync(join(clone, 'deploy'), cwd, { recursive: true });
        symlinkSync('.', join(cwd, 'deploy'));
        symlinkSync(join(clone, 'bin/kontiki.js'), join(cwd, 'kontiki'));
        writeFileSync(join(cwd, 'kubectl'), kubectlScript(folders, name), { mode: 0o755 });
        mkdirSync(join(folders.logs, name));
        const logFile = join(folders.logs, name, 'commands.log');
        const env = { PATH: `${cwd}:${process.env.PATH}`, KUBECONFIG: writeKubeconfig(folders, name) };
        return new Namespace(name, cluster, { cwd, env, logFile, timeoutMs: patienceMs });
    }
    run(script, input = '') {
        return shell(script, { ...this.#options, input });
    }
    /** The pods of the namespace's StatefulSets. */
    get pods() {
        return [...this.#cluster.pods.values()].filter(({ metadata, spec }) => {
            return metadata.namespace === this.name && spec.subdomain !== undefined;
        });
    }
    pod(name) {
        return this.pods.find(({ metadata }) => metadata.name === name);
    }
    /** Returns the addresses to which a Service sends requests. */
    endpoints(service) {
        return [...this.#cluster.slices.values()].flatMap(({ metadata, endpoints, ports }) => {
            if (metadata.namespace !== this.name)
                return [];
            if (metadata.labels?.['kubernetes.io/service-name'] !== service)
                return [];
            const ready = (endpoints ?? []).filter(({ conditions }) => conditions.ready);
            return ready.map(({ addresses }) => `${addresses[0]}:${ports?.[0]?.port}`);
        });
    }
    /** Waits until exactly `count` pods are ready, not counting the pods in `replaced`. */
    async ready(count, replaced = []) {
        const old = new Set(replaced.map(({ metadata }) => metadata.uid));
        const counts = (pod) => isReady(pod) && !old.has(pod.metadata.uid);
        await until(`${count} pods are ready`, () => this.pods.filter(counts).length === count);
    }
    async scale(statefulSet, count) {
        await this.run(`kubectl scale statefulset ${statefulSet} --replicas ${count}`);
        await until(`there are ${count} pods`, () => this.pods.length === count);
        await this.ready(count);
    }
    /** Checks the numbers of pods in the zones, in ascending order, and that none share a node. */
    assertSpread(expected) {
        const zones = this.pods.map(zoneOf);
        const counts = [...new Set(zones)].map((zone) => zones.filter((one) => one === zone).length);
        assert.deepEqual(counts.sort(), expected, `the pods are in the zones ${zones}`);
        assert.equal(new Set(this.pods.map(({ spec }) => spec.nodeName)).size, zones.length);
    }
    /** Kills a pod without a warning, and keeps it down until `bringBack`. */
    takeDown(pod) {
        this.#cluster.down.add(`${this.name}/${pod}`);
    }
    bringBack(pod) {
        this.#cluster.down.delete(`${this.name}/${pod}`);
    }
    async close() {
        this.isOpen = false;
        await this.run('kubectl get pods,pvc,jobs,events -o wide');
        for (const { metadata } of this.pods)
            this.takeDown(metadata.name);
        await this.run('kubectl delete statefulsets,cronjobs,jobs --all --wait=false');
    }
}
