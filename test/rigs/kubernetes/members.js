/** The members of Kontiki. They start with kubeadm's command, and join as with `kubeadm join`. */
import { rmSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { waitFor } from '@kontiki/testing/internal/process/index.js';
import { HttpsClient } from './https.js';
import { withFlags } from './kubeadm.js';
import { Pod } from './pod.js';
/** The path from the compiled file. */
const etcd = fileURLToPath(new URL('../../../bin/etcd.js', import.meta.url));
/** How long kubeadm waits for a part of the control plane. */
export const patienceMs = 240_000;
export class Member extends Pod {
    machine;
    #gateway;
    constructor(machine, [, ...flags], client) {
        super(`etcd-${machine.name}`, machine.folder, [process.execPath, etcd, ...flags]);
        this.machine = machine;
        this.#gateway = new HttpsClient(machine.url(2379), client);
    }
    /** Starts the member, and waits for the probe of its pod. */
    async run() {
        this.start();
        await this.ready();
    }
    async ready() {
        const probe = `${this.machine.url(2381, 'http')}/readyz`;
        await waitFor(`${this.name} is ready`, async () => (await fetch(probe)).ok, patienceMs, 200);
    }
    /** Adds this member as a learner, starts it without data, and promotes it. */
    async join(other) {
        const add = { peerURLs: [this.machine.url(2380)], isLearner: true };
        await this.#change(other, 'add', (own) => (own === undefined ? add : null));
        const entries = (await other.#members()).map(({ name, peerURLs }) => {
            return `${name || this.machine.name}=${peerURLs[0]}`;
        });
        const flags = [`--initial-cluster=${entries.join(',')}`, '--initial-cluster-state=existing'];
        this.command = withFlags(this.command, ...flags);
        this.start();
        await this.#change(other, 'promote', (own) => (own?.isLearner ? { ID: own.ID } : null));
        await this.ready();
    }
    /** Loses the machine with its data, and removes its member. */
    async lose(other) {
        await this.stop('SIGKILL');
        rmSync(this.machine.dataDir, { recursive: true });
        await this.#change(other, 'remove', (own) => (own === undefined ? null : { ID: own.ID }));
    }
    /** Returns a value of `/metrics`. */
    async metric(name) {
        const text = await (await fetch(`${this.machine.url(2381, 'http')}/metrics`)).text();
        return Number(new RegExp(`^${name} (.*)`, 'm').exec(text)?.[1]);
    }
    /** Returns the checksum of the history up to a revision, and where that history begins. */
    async hash(revision) {
        const answer = await this.#gateway.json('POST', '/v3/maintenance/hashkv', { revision });
        return `${answer.hash} from ${answer.compact_revision}`;
    }
    async #members() {
        const path = '/v3/cluster/member/list';
        const list = await this.#gateway.json('POST', path, {
            linearizable: true,
        });
        return list.members;
    }
    /** Repeats a change of this member until `needed` returns no request. */
    async #change(through, verb, needed) {
        const isDone = async () => {
            const members = await through.#members();
            const body = needed(members.find((one) => one.peerURLs[0] === this.machine.url(2380)));
            if (body !== null)
                await through.#gateway.text('POST', `/v3/cluster/member/${verb}`, body);
            return body === null;
        };
        await waitFor(`${verb} ${this.name}`, isDone, patienceMs, 200);
    }
}
