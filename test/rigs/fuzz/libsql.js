/** Target of the fuzzer for the libSQL handler. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openDatabase } from '@kontiki/sqlite';
import { libsqlHandler } from '@kontiki/sqlite/libsql';
const requestCount = 60;
const schema = `CREATE TABLE t (id INTEGER PRIMARY KEY, a UNIQUE);
  CREATE TABLE c (parent REFERENCES t ON DELETE CASCADE)`;
const plainStatements = [
    ...['BEGIN', 'BEGIN TRANSACTION READONLY', 'COMMIT', 'COMMIT', 'ROLLBACK', 'ROLLBACK'],
    ...['SAVEPOINT s', 'RELEASE s', 'ROLLBACK TO s', 'PRAGMA foreign_keys = OFF', 'DELETE FROM t'],
    ...['PRAGMA foreign_keys = ON', 'PRAGMA table_info(t)', 'SELECT * FROM sqlite_master'],
    ...['INSERT INTO c SELECT id FROM t', 'INSERT OR ROLLBACK INTO t (a) VALUES (1)'],
    ...['CREATE TABLE __new_t (id INTEGER PRIMARY KEY, a)', 'ALTER TABLE __new_t RENAME TO t'],
    'DROP TABLE t',
];
const withParameter = [
    'INSERT INTO t (a) VALUES (?) RETURNING *',
    'SELECT :a, a FROM t WHERE a <> :a',
    'WITH v(a) AS (SELECT ?1) UPDATE t SET a = (SELECT a FROM v) RETURNING id',
];
const values = [
    { type: 'null' },
    { type: 'integer', value: '-9223372036854775808' },
    { type: 'float', value: 2 },
    { type: 'text', value: "a'\0" },
    { type: 'blob', base64: 'AP8' },
];
/** Sends requests to a new database. Each must get JSON back, and the database must still work. */
export async function libsql(random, mutators) {
    const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-fuzz-'));
    const db = await openDatabase({ dataDir, migrations: [schema], timeoutMs: 15_000 });
    try {
        // A transaction whose baton is lost keeps the write lock for this long.
        const handler = libsqlHandler(db, { holdMs: 5, insecure: true });
        let baton = null;
        for (let sent = 0; sent < requestCount; sent++) {
            const [path, fields] = example(random, mutators);
            const changed = mutators.mutatedJson(random, { baton, ...fields }, random.pick([0, 0.01]));
            const body = Buffer.from(JSON.stringify(changed));
            baton = await post(handler, path, random.chance(0.1) ? mutators.mutated(random, body) : body);
        }
        await db.run('CREATE TABLE last (a)');
    }
    finally {
        await db.close();
        rmSync(dataDir, { recursive: true, force: true });
    }
}
/** Resolves with the baton of the response. */
async function post(handler, path, body) {
    const init = { method: 'POST', body: Buffer.from(body) };
    const response = await handler(new Request(`http://kontiki.invalid/v3/${path}`, init));
    const text = await response.text();
    if (response.status >= 500 || text.includes('OUTCOME_UNKNOWN')) {
        throw new Error(`the handler answers ${response.status} ${text}`);
    }
    const lines = text.trimEnd().split('\n');
    return lines.map((line) => JSON.parse(line))[0].baton ?? null;
}
function example(random, { mutated }) {
    const some = (make) => Array.from({ length: random.integer(0, 5) }, (_, position) => make(position));
    const sql = (texts = plainStatements) => {
        const text = Buffer.from(random.pick(texts));
        return Buffer.from(random.chance(0.15) ? mutated(random, text) : text).toString();
    };
    const stmt = () => random.pick([
        () => ({ sql: sql(), want_rows: random.chance(0.8) }),
        () => ({ sql: sql(withParameter), args: [random.pick(values)] }),
        () => ({ sql: sql(withParameter), named_args: [{ name: 'a', value: random.pick(values) }] }),
    ])();
    const condition = (position) => {
        const earlier = { type: random.pick(['ok', 'error']), step: position - 1 };
        const conds = [earlier, { type: 'not', cond: { type: 'is_autocommit' } }];
        const joined = { type: random.pick(['and', 'or']), conds };
        return position === 0 ? null : random.pick([null, earlier, joined]);
    };
    const steps = () => some((position) => ({ stmt: stmt(), condition: condition(position) }));
    const framed = () => ['BEGIN', sql(), sql(), 'COMMIT'].map((sql) => ({ stmt: { sql } }));
    const request = () => random.pick([
        () => [{ type: 'execute', stmt: stmt() }],
        () => [{ type: 'batch', batch: { steps: random.pick([steps, framed])() } }],
        () => [{ type: 'sequence', sql: some(() => sql()).join(';') }],
        () => [{ type: 'describe', sql: sql(random.pick([plainStatements, withParameter])) }],
        () => [{ type: 'get_autocommit' }],
        () => [
            { type: 'store_sql', sql_id: 1, sql: sql() },
            { type: 'execute', stmt: { sql_id: 1 } },
            { type: 'close_sql', sql_id: 1 },
        ],
    ])();
    if (random.chance(0.15))
        return ['cursor', { batch: { steps: steps() } }];
    const last = random.chance(0.2) ? [{ type: 'close' }] : [];
    return ['pipeline', { requests: [...some(request).flat(), ...last] }];
}
