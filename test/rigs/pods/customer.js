/** Places orders at the example service at a steady rate, and keeps a ledger of the answers. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from './namespace.js';
const intervalMs = 500;
const requestTimeoutMs = 15_000;
export class Customer {
    #namespace;
    #ledger = [];
    #failures = [];
    #requests = [];
    #cookie = '';
    #isOrdering = true;
    constructor(namespace) {
        this.#namespace = namespace;
    }
    /** Logs in, and resolves when the first orders are acknowledged. */
    static async start(namespace) {
        const customer = new Customer(namespace);
        customer.#cookie = await until('the customer has logged in', async () => {
            const [address] = namespace.endpoints('app');
            const { headers } = await customer.#send(address, 'POST', '/login', { user: 'ada' });
            return headers.getSetCookie()[0]?.split(';')[0];
        });
        void customer.#keepOrdering();
        await customer.served();
        return customer;
    }
    /** Waits until six new orders are acknowledged. */
    async served() {
        const now = Date.now();
        const count = () => this.#ledger.filter(({ sentAt }) => sentAt > now).length;
        await until('the service accepts orders', () => count() >= 6);
    }
    /** Runs a step during which every request must succeed at its first attempt. */
    async withoutFailures(step) {
        const beganAt = Date.now();
        await step();
        await this.served();
        await Promise.all(this.#requests);
        const failed = this.#failures.filter(({ sentAt }) => sentAt >= beganAt);
        const lines = failed.map(({ sentAt, reason }) => `${new Date(sentAt).toISOString()} ${reason}`);
        assert(failed.length === 0, `${failed.length} orders failed:\n${lines.slice(0, 10).join('\n')}`);
    }
    /**
     * Stops ordering, reads each acknowledged order from every ready pod, and returns a summary.
     * `mustExist` returns null for an order that may or may not exist.
     */
    async audit(mustExist = () => true) {
        await this.served();
        this.#isOrdering = false;
        await Promise.all(this.#requests);
        const addresses = await until('several pods serve', () => {
            const ready = this.#namespace.endpoints('app');
            return ready.length > 1 && ready;
        });
        let gone = 0;
        for (const order of this.#ledger) {
            const found = await Promise.all(addresses.map((address) => this.#exists(address, order)));
            const expected = mustExist(order) ?? found[0];
            const problem = `order ${order.id} ${expected ? 'is lost' : 'has survived'}: ${found}`;
            assert(!found.includes(!expected), problem);
            if (!expected)
                gone += 1;
        }
        const times = this.#ledger.map(({ acknowledgedAt }) => acknowledgedAt);
        const pauseMs = Math.max(...times.map((time, at) => time - (times[at - 1] ?? time)));
        return (`${times.length} orders acknowledged, ${gone} gone; ${this.#failures.length} requests ` +
            `failed; longest pause ${(pauseMs / 1000).toFixed(1)} s`);
    }
    async #exists(address, { id, quantity }) {
        const response = await until(`${address} answers for order ${id}`, async () => {
            const answer = await this.#send(address, 'GET', `/orders/${id}`);
            return answer.status !== 503 && answer;
        });
        const text = await response.text();
        if (response.status === 404)
            return false;
        assert.equal(JSON.parse(text).quantity, quantity, `order ${id} at ${address}: ${text}`);
        return true;
    }
    async #keepOrdering() {
        for (let id = 1; this.#isOrdering && this.#namespace.isOpen; id++) {
            this.#requests.push(this.#order(id));
            await delay(intervalMs);
        }
    }
    /** Sends the order to the Service's next endpoint, in place of kube-proxy. */
    async #order(id) {
        const addresses = this.#namespace.endpoints('app');
        const address = addresses[id % addresses.length];
        const quantity = 1 + (id % 1000);
        const sentAt = Date.now();
        try {
            const response = await this.#send(address, 'PUT', `/orders/${id}`, { item: 'tea', quantity });
            const text = await response.text();
            if (!response.ok)
                throw new Error(`${response.status} ${text}`);
            this.#ledger.push({ id, quantity, sentAt, acknowledgedAt: Date.now() });
        }
        catch (error) {
            this.#failures.push({ sentAt, reason: `${address}: ${error.cause ?? error}` });
        }
    }
    #send(address, method, path, body) {
        if (address === undefined)
            throw new Error('no pod is ready');
        return fetch(`http://${address}${path}`, {
            method,
            headers: { cookie: this.#cookie, 'content-type': 'application/json' },
            body: JSON.stringify(body),
            signal: AbortSignal.timeout(requestTimeoutMs),
        });
    }
}
