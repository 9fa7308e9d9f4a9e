import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
/** The API server gives up after a minute. */
const silenceMs = 70_000;
/** The status with which the API server reports that the history is compacted. */
export const gone = 410;
export class Refusal extends Error {
    name = 'Refusal';
    status;
    body;
    constructor(request, status, body) {
        super(`${request}: ${status} ${body}`);
        this.status = status;
        this.body = body;
    }
}
export class HttpsClient {
    #url;
    #agent;
    constructor(url, identity) {
        this.#url = url;
        this.#agent = new Agent({ ...identity, keepAlive: true });
    }
    /** Resolves when a response begins. Rejects with a {@link Refusal} if it reports a failure. */
    async open(method, path, body) {
        const headers = { 'content-type': 'application/json' };
        const options = { method, headers, agent: this.#agent, timeout: silenceMs };
        const response = await new Promise((resolve, reject) => {
            const sent = request(this.#url + path, options, resolve).on('error', reject);
            sent.on('timeout', () => sent.destroy(new Error(`${method} ${path}: no answer`)));
            sent.end(JSON.stringify(body));
        });
        const status = response.statusCode ?? 0;
        if (status < 300)
            return response;
        throw new Refusal(`${method} ${path}`, status, await text(response));
    }
    async text(method, path, body) {
        return text(await this.open(method, path, body));
    }
    async json(method, path, body) {
        return JSON.parse(await this.text(method, path, body));
    }
}
