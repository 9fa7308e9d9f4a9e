/** Bank transfers with the `transaction()` of Drizzle in three instances, also under faults. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '@kontiki/testing/internal/process/index.js';
import { Random } from 'kontiki/internal/base/random.js';
import { check, faults, settings, summary } from './bank.js';
import { Cluster } from './cluster.js';
const kinds = ['kill', 'pause', 'partition'];
const calmSecondsMax = 30;
export async function drizzleBank(seconds, seed) {
    const outcomes = new Map();
    const errors = {};
    const takesLine = (line) => {
        const [word, id, outcome = '', code] = line.split(' ');
        if (word !== 'transfer')
            return word === 'stopped';
        outcomes.set(Number(id), outcome);
        if (code !== undefined)
            errors[code] = (errors[code] ?? 0) + 1;
        return true;
    };
    const cluster = new Cluster(settings, true, { file: './drizzle-member.js', takesLine });
    const random = new Random(seed);
    const goesOn = async () => {
        const before = outcomes.size;
        const isApplied = () => [...outcomes.values()].slice(before).includes('applied');
        await waitFor('another transfer is applied', isApplied, 120_000);
    };
    let struck = 0;
    try {
        await cluster.start(3);
        await goesOn();
        await sleep(Math.min(seconds, calmSecondsMax) * 1000);
        cluster.checkAlive();
        assert.deepEqual(errors, {}, 'callers have seen errors without a fault');
        console.log(`without faults: ${summary(outcomes)}, no error`);
        for (const end = Date.now() + seconds * 1000; Date.now() < end || struck < kinds.length;) {
            const fault = faults[kinds[struck++ % kinds.length] ?? ''];
            await fault?.(cluster, random.pick(cluster.members), random.integer(500, 3000));
            await goesOn();
            await sleep(random.integer(500, 2000));
            cluster.checkAlive();
        }
        const programs = [...cluster.programs.values()];
        for (const program of programs)
            program.signal('SIGUSR2');
        const hasStopped = () => programs.every(({ errors }) => errors.includes('stopped'));
        await waitFor('the callers stop', hasStopped, 120_000);
        await check(cluster, outcomes);
    }
    finally {
        await cluster.stop();
    }
    console.log(`errors under faults: ${JSON.stringify(errors)}`);
    console.log(`${summary(outcomes)}, ${struck} faults (${kinds.join(', ')}): passed`);
}
