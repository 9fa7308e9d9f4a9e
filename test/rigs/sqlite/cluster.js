/** Processes with `openDatabase`, each behind a proxy that can cut its connections. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { connectDatabase } from '@kontiki/sqlite';
import { freePorts, StoreProcesses } from '@kontiki/testing/internal/process/index.js';
import { LinkProxy, Network } from '@kontiki/testing/internal/torture/index.js';
import { openAdmin, openClient } from 'kontiki';
const plainMember = { file: './member.js', takesLine: () => false };
export class Cluster {
    members = [];
    network = new Network(() => {
        for (const proxy of this.#proxies)
            proxy.flush();
    });
    #proxies = [];
    #processes = new StoreProcesses({}, mkdtempSync(join(process.env.KONTIKI_BENCH_DIR ?? tmpdir(), 'kontiki-sqlite-')));
    #settings;
    #hasProxies;
    #program;
    #initialMembers = [];
    constructor(settings, hasProxies, program = plainMember) {
        this.#program = program;
        this.#settings = settings;
        this.#hasProxies = hasProxies;
    }
    get servers() {
        return Object.fromEntries(this.members.map(({ id, address }) => [id, address]));
    }
    /**
     * Starts members: the first ones bootstrap the cluster, and later ones wait until they are added.
     */
    async start(count) {
        const started = [];
        for (let i = 0; i < count; i++) {
            const id = `s${Object.keys(this.#processes.addresses).length + 1}`;
            const [port = 0, front = 0] = await freePorts(2);
            const address = `127.0.0.1:${this.#hasProxies ? front : port}`;
            this.#processes.addresses[id] = address;
            started.push({ id, address, listen: `127.0.0.1:${port}` });
            if (!this.#hasProxies)
                continue;
            this.#proxies.push(new LinkProxy(id, port, this.network));
            await this.#proxies.at(-1)?.listen(front);
        }
        if (this.members.length === 0)
            this.#initialMembers = started.map(({ id }) => id);
        this.members.push(...started);
        await Promise.all(started.map((member) => this.restart(member)));
        return started;
    }
    /** The process of each member that has not been killed, by its id. */
    get programs() {
        return this.#processes.running;
    }
    kill({ id }) {
        return this.#processes.stop(id, 'SIGKILL');
    }
    async restart(member) {
        const { id, listen } = member;
        const { file, takesLine } = this.#program;
        await this.kill(member);
        await this.#processes.start(id, {
            program: [process.execPath, fileURLToPath(new URL(file, import.meta.url))],
            members: this.#initialMembers,
            flags: ['--settings', JSON.stringify({ ...this.#settings, listen })],
            onLine: (line) => {
                if (!line.startsWith('listening') && !takesLine(line))
                    console.error(`${id}: ${line}`);
            },
        });
    }
    connect(members = this.members, migrations = []) {
        const servers = members.map(({ address }) => address);
        return connectDatabase({ servers, migrations, timeoutMs: 30_000 });
    }
    async administer(action) {
        const admin = openAdmin({ servers: this.servers });
        await action(admin).finally(() => admin.close());
    }
    async status({ address }) {
        const client = openClient({ servers: [address], timeoutMs: 30_000 });
        const [report] = await client.status().finally(() => client.close());
        if (!report?.status)
            throw report?.error;
        return report.status;
    }
    /** Throws if a member has ended by itself. */
    checkAlive() {
        for (const [id, program] of this.programs) {
            if (program.death !== null)
                throw new Error(`${id} has ended ${program.death}`);
        }
    }
    async stop() {
        await this.#processes.remove();
        for (const proxy of this.#proxies)
            proxy.close();
    }
}
