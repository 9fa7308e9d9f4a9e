/**
 * An instance whose callers transfer money with Drizzle's `transaction()`. SIGUSR2 stops
 * them. Each transfer is reported as `transfer ID OUTCOME`, followed by the code of any error.
 */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDatabase } from '@kontiki/sqlite';
import { drizzle } from '@kontiki/sqlite/drizzle';
import { eq, gt, lte } from 'drizzle-orm';
import { integer, sqliteTable } from 'drizzle-orm/sqlite-core';
import { KontikiError } from 'kontiki';
import { accounts as accountCount, schema, startBalance } from './bank.js';
import { givenSettings } from './given-settings.js';
const accounts = sqliteTable('accounts', {
    id: integer().primaryKey(),
    balance: integer().notNull(),
});
const transfers = sqliteTable('transfers', {
    id: integer(),
    source: integer(),
    target: integer(),
    amount: integer(),
});
const settings = givenSettings();
const db = await openDatabase({ ...settings, migrations: [schema], timeoutMs: 30_000 });
const orm = drizzle(db);
let isOver = false;
/** Writes balances that the program has computed, so a lost update would change the total. */
function transfer(id) {
    const source = randomInt(accountCount) + 1;
    const target = ((source + randomInt(accountCount - 1)) % accountCount) + 1;
    const amount = randomInt(1, 200);
    return orm.transaction(async (tx) => {
        const [from] = await tx.select().from(accounts).where(eq(accounts.id, source));
        const [to] = await tx.select().from(accounts).where(eq(accounts.id, target));
        assert(from !== undefined && to !== undefined);
        if (from.balance < amount)
            return false;
        await tx
            .update(accounts)
            .set({ balance: from.balance - amount })
            .where(eq(accounts.id, source));
        await tx
            .update(accounts)
            .set({ balance: to.balance + amount })
            .where(eq(accounts.id, target));
        await tx.insert(transfers).values({ id, source, target, amount });
        return true;
    });
}
/** Reads the accounts in two statements, which must see the same state. */
async function checkTotal() {
    const rows = await orm.transaction(async (tx) => [
        ...(await tx
            .select()
            .from(accounts)
            .where(lte(accounts.id, accountCount / 2))),
        ...(await tx
            .select()
            .from(accounts)
            .where(gt(accounts.id, accountCount / 2))),
    ]);
    const total = rows.reduce((sum, { balance }) => sum + balance, 0);
    assert.equal(total, accountCount * startBalance, 'the total has changed');
}
async function call() {
    while (!isOver) {
        const id = randomInt(2 ** 48 - 1);
        try {
            if (id % 20 === 0)
                await checkTotal();
            console.error(`transfer ${id} ${(await transfer(id)) ? 'applied' : 'notApplied'}`);
        }
        catch (error) {
            // Drizzle wraps the errors of its driver.
            const { cause } = error;
            if (!(cause instanceof KontikiError))
                throw error;
            console.error(`transfer ${id} ${cause.outcome} ${cause.code}`);
            await sleep(10);
        }
    }
}
db.server.on('warning', ({ text }) => console.error(text));
db.server.on('error', (error) => console.error(error.message));
const stopped = once(process, 'SIGUSR2').then(() => (isOver = true));
console.error(`listening on ${db.server.address}`);
await db.ready();
// Three instances have 16 callers.
await Promise.all([stopped, ...Array.from({ length: settings.id === 's1' ? 6 : 5 }, call)]);
console.error('stopped');
