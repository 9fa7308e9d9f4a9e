/** Writes that happen exactly once: after a failure, a read shows whether one has taken effect. */
import { waitFor } from '@kontiki/testing/internal/process/index.js';
import { Refusal } from './https.js';
import { patienceMs } from './members.js';
import { paths } from './objects.js';
/** Describes a change of a config map, which no other change has in common with it. */
export function changeOf(type, { metadata, data }) {
    return `${type} ${metadata.name} at step ${data?.step}`;
}
export class Writer {
    /** The completed changes of config maps. */
    changes = [];
    /** The errors of all attempts that have failed. */
    failures = [];
    writes = 0;
    #api;
    /** A failed attempt to create one of these may still be on its way. */
    #repeated = new Set();
    constructor(api) {
        this.#api = api;
    }
    async create(collection, object) {
        const path = `${collection}/${object.metadata.name}`;
        const created = await this.#write(path, () => this.#api.json('POST', collection, object), (found) => found);
        if (collection === paths.configMaps)
            this.changes.push(changeOf('ADDED', object));
        return created;
    }
    /** Increases the step of a config map. Its version makes a second attempt fail. */
    async update(before) {
        const path = `${paths.configMaps}/${before.metadata.name}`;
        const step = `${Number(before.data?.step) + 1}`;
        const after = await this.#write(path, () => this.#api.json('PUT', path, { ...before, data: { step } }), (found) => (found?.data?.step === step ? found : null));
        this.changes.push(changeOf('MODIFIED', after));
        return after;
    }
    /** Deletes a config map, unless a late attempt could create it again. */
    async delete(object) {
        const path = `${paths.configMaps}/${object.metadata.name}`;
        if (this.#repeated.has(path))
            return;
        await this.#write(path, () => this.#api.json('DELETE', path), (found) => (found === null ? object : null));
        this.changes.push(changeOf('DELETED', object));
    }
    async #write(path, attempt, resultIn) {
        let hasFailed = false;
        const next = async () => {
            const done = hasFailed ? resultIn(await this.#read(path)) : null;
            if (done !== null)
                return done;
            return attempt().catch((error) => {
                hasFailed = true;
                this.#repeated.add(path);
                this.failures.push(`${new Date().toISOString()} ${error.message}`);
                throw error;
            });
        };
        const result = await waitFor(`${path} is written`, next, patienceMs, 500);
        this.writes += 1;
        return result;
    }
    #read(path) {
        return this.#api.json('GET', path).catch((error) => {
            if (error instanceof Refusal && error.status === 404)
                return null;
            throw error;
        });
    }
}
