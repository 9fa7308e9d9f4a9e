/** What is written during the faults, and the comparison with what Kubernetes has afterwards. */
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { waitFor } from '@kontiki/testing/internal/process/index.js';
import { gone, Refusal } from './https.js';
import { patienceMs } from './members.js';
import * as objects from './objects.js';
import { paths } from './objects.js';
import { Watch } from './watch.js';
import { changeOf, Writer } from './writer.js';
const clients = 8;
export class Workload {
    writer;
    watch;
    #api;
    /** The names of the objects that were created, by their collections. */
    #names = new Map();
    #busyObjects = 0;
    constructor(api, writer, watch) {
        this.#api = api;
        this.writer = writer;
        this.watch = watch;
    }
    static async open(api) {
        const writer = new Writer(api);
        const watch = new Watch(api, await writer.create(paths.namespaces, objects.namespace));
        await writer.create(paths.nodes, objects.node);
        await writer.create(paths.definitions, objects.definition);
        await waitFor('custom resources are served', () => api.text('GET', paths.rafts), patienceMs);
        return new Workload(api, writer, watch);
    }
    /** Returns all jobs, with each kind spread evenly. */
    jobs(size) {
        const rafts = Math.ceil(size.objects / 10);
        const spread = (count, job) => {
            return Array.from({ length: count }, (_, n) => ({ at: n / count, job: () => job(n) }));
        };
        const all = [
            ...spread(size.objects - rafts, (n) => this.#configMap(n)),
            ...spread(rafts, (n) => this.#create(paths.rafts, objects.raft(`raft-${n}`))),
            ...spread(size.secrets, (n) => this.#create(paths.secrets, objects.secret(`secret-${n}`))),
            ...spread(Math.ceil(size.objects / 500), (n) => {
                return this.#create(paths.deployments, objects.deployment(`deployment-${n}`));
            }),
        ];
        return all.sort((a, b) => a.at - b.at).map(({ job }) => job);
    }
    /** Runs the jobs. Each client then updates an object until the fault is over. */
    async run(jobs, fault) {
        const waiting = jobs.values();
        let isOver = false;
        const client = async () => {
            for (const job of waiting)
                await job();
            const busy = objects.configMap(`busy-${this.#busyObjects++}`);
            let object = await this.writer.create(paths.configMaps, busy);
            while (!isOver)
                [object] = await Promise.all([this.writer.update(object), delay(100)]);
        };
        const struck = fault().finally(() => {
            isOver = true;
        });
        await Promise.all([struck, ...Array.from({ length: clients }, client)]);
    }
    /** Returns what is wrong with the events of the watch. */
    async problemsOfWatch() {
        const last = await this.writer.create(paths.configMaps, objects.configMap('last'));
        const hasAll = () => this.watch.hasSeen(changeOf('ADDED', last));
        // The comparison says more than the timeout.
        await waitFor('the last event', hasAll, patienceMs).catch(() => { });
        return this.watch.problems(this.writer.changes);
    }
    /** Returns what is wrong with the objects that the API server lists. */
    async problemsOfLists() {
        const problems = [];
        const kinds = { [paths.rafts]: objects.raft, [paths.secrets]: objects.secret };
        for (const [path, make] of Object.entries(kinds)) {
            const missing = new Set(this.#names.get(path));
            for await (const { metadata, data } of this.#list(path)) {
                const isRight = isDeepStrictEqual(data, make(metadata.name).data);
                if (!missing.delete(metadata.name) || !isRight)
                    problems.push(`${metadata.name} is wrong`);
            }
            problems.push(...[...missing].map((name) => `${name} is missing`));
        }
        return problems;
    }
    /** Resolves with the number of pods when each deployment has its pods, and each pod a node. */
    async scheduledPods() {
        const wanted = objects.replicas * (this.#names.get(paths.deployments)?.length ?? 0);
        const areScheduled = async () => {
            let pods = 0;
            for await (const { metadata } of this.#list(paths.pods, 'spec.nodeName%3Dnode')) {
                if (metadata.deletionTimestamp === undefined)
                    pods += 1;
            }
            return pods === wanted;
        };
        await waitFor(`${wanted} pods are scheduled`, areScheduled, patienceMs, 1000);
        return wanted;
    }
    async #configMap(n) {
        let object = await this.writer.create(paths.configMaps, objects.configMap(`map-${n}`));
        if (n % 5 === 0)
            object = await this.writer.update(object);
        if (n % 20 === 0)
            await this.writer.delete(object);
    }
    async #create(collection, object) {
        await this.writer.create(collection, object);
        const names = this.#names.get(collection) ?? [];
        this.#names.set(collection, names);
        names.push(object.metadata.name);
    }
    async *#list(collection, fields = '') {
        let next = '';
        do {
            const path = `${collection}?limit=50&fieldSelector=${fields}&continue=${next}`;
            const read = () => this.#api.json('GET', path).catch((error) => {
                if (!(error instanceof Refusal && error.status === gone))
                    throw error;
                // After a compaction, the error tells how the list continues at the newest revision.
                return { ...JSON.parse(error.body), items: [] };
            });
            const page = await waitFor(`a page of ${collection}`, read, patienceMs, 1000);
            yield* page.items;
            next = page.metadata.continue ?? '';
        } while (next !== '');
    }
}
