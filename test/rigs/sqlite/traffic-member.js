var __addDisposableResource = (this && this.__addDisposableResource) || function (env, value, async) {
    if (value !== null && value !== void 0) {
        if (typeof value !== "object" && typeof value !== "function") throw new TypeError("Object expected.");
        var dispose, inner;
        if (async) {
            if (!Symbol.asyncDispose) throw new TypeError("Symbol.asyncDispose is not defined.");
            dispose = value[Symbol.asyncDispose];
        }
        if (dispose === void 0) {
            if (!Symbol.dispose) throw new TypeError("Symbol.dispose is not defined.");
            dispose = value[Symbol.dispose];
            if (async) inner = dispose;
        }
        if (typeof dispose !== "function") throw new TypeError("Object not disposable.");
        if (inner) dispose = function() { try { inner.call(this); } catch (e) { return Promise.reject(e); } };
        env.stack.push({ value: value, dispose: dispose, async: async });
    }
    else if (async) {
        env.stack.push({ async: true });
    }
    return value;
};
var __disposeResources = (this && this.__disposeResources) || (function (SuppressedError) {
    return function (env) {
        function fail(e) {
            env.error = env.hasError ? new SuppressedError(e, env.error, "An error was suppressed during disposal.") : e;
            env.hasError = true;
        }
        var r, s = 0;
        function next() {
            while (r = env.stack.pop()) {
                try {
                    if (!r.async && s === 1) return s = 0, env.stack.push(r), Promise.resolve().then(next);
                    if (r.dispose) {
                        var result = r.dispose.call(r.value);
                        if (r.async) return s |= 2, Promise.resolve(result).then(next, function(e) { fail(e); return next(); });
                    }
                    else s |= 1;
                }
                catch (e) {
                    fail(e);
                }
            }
            if (s === 1) return env.hasError ? Promise.reject(env.error) : Promise.resolve();
            if (env.hasError) throw env.error;
        }
        return next();
    };
})(typeof SuppressedError === "function" ? SuppressedError : function (error, suppressed, message) {
    var e = new Error(message);
    return e.name = "SuppressedError", e.error = error, e.suppressed = suppressed, e;
});
/**
 * An instance of a service. A line of its input starts a load, and the line `stop` ends that load.
 * Each call is reported as `call LOAD RESULT MILLISECONDS`. SIGTERM closes the instance cleanly.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDatabase } from '@kontiki/sqlite';
import { givenSettings } from './given-settings.js';
const db = await openDatabase(givenSettings());
const running = new Set();
let timer;
/** Reads its rowids, as most ORMs do, and is not repeated after a conflict. */
async function insertTwice() {
    const env_1 = { stack: [], error: void 0, hasError: false };
    try {
        const tx = __addDisposableResource(env_1, await db.begin(), true);
        await tx.get("INSERT INTO posts (title) VALUES ('first') RETURNING id");
        await sleep(5);
        await tx.get("INSERT INTO posts (title) VALUES ('second') RETURNING id");
        await tx.commit();
    }
    catch (e_1) {
        env_1.error = e_1;
        env_1.hasError = true;
    }
    finally {
        const result_1 = __disposeResources(env_1);
        if (result_1)
            await result_1;
    }
}
const loads = {
    inserts: () => db.run("INSERT INTO posts (title) VALUES ('Hello')"),
    queries: () => db.get('SELECT title FROM posts WHERE id = 1', [], { consistency: 'stale' }),
    transactions: insertTwice,
};
async function call(load) {
    if (load === 'transactions' && running.size >= 3)
        return;
    const startedAt = performance.now();
    const ended = loads[load]().then(() => 'ok', ({ code, outcome }) => `${code}/${outcome}`);
    running.add(ended);
    console.error(`call ${load} ${await ended} ${Math.ceil(performance.now() - startedAt)}`);
    running.delete(ended);
}
async function stop() {
    clearInterval(timer);
    await Promise.all(running);
}
process.once('SIGTERM', async () => {
    await stop();
    await db.close();
    process.exit(0);
});
console.error(`listening on ${db.server.address}`);
for await (const line of createInterface({ input: process.stdin })) {
    await (line === 'stop' ? stop() : db.ready());
    if (line !== 'stop')
        timer = setInterval(call, 10, line);
    console.error('done');
}
