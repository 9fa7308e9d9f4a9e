/** The libSQL handler follows the specification of Hrana, and libSQL's server. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import * as limits from '../../src/hrana/limits.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { close, column, execute, post, RawStream, start } from './hrana.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const integer = (value: number | bigint) => ({ type: 'integer', value: String(value) })
const float = (value: number) => ({ type: 'float', value })
const text = (value: string) => ({ type: 'text', value })

test('values keep their types in queries, RETURNING, batches and transactions', async () => {
  const { stream } = await start('CREATE TABLE t (i BIGINT, r REAL, s VARCHAR(9), b BLOB, x)')
  const blob = { type: 'blob', base64: 'AP8' }
  const row = [integer(-(2n ** 63n)), float(2), text('"é\0😀'), blob, float(7)]
  const insert = execute('INSERT INTO t VALUES (?, ?, ?, ?, ?) RETURNING *', { args: row })
  const select = execute('SELECT * FROM t LIMIT 1')
  const steps = [execute('BEGIN'), insert, select, execute('COMMIT')].map(({ stmt }) => ({ stmt }))
  const [batch] = await stream.send({ type: 'batch', batch: { steps } })
  const alone = await stream.send(insert, select)
  const inTransaction = await stream.send(execute('BEGIN'), insert, select, execute('COMMIT'))
  const types = ['BIGINT', 'REAL', 'VARCHAR(9)', 'BLOB', null]
  const cols = [...'irsbx'].map((name, at) => ({ name, decltype: types[at] }))
  for (const result of [...alone, ...inTransaction.slice(1, 3), ...batch.step_results.slice(1, 3)])
    expect(result).toMatchObject({ cols, rows: [row] })
})

test('a float is a float in the JSON text, and text that looks like one stays text', async () => {
  const { handler } = await start()
  const args = [text('{"type":"float","value":"1.0"}')]
  const response = await post(handler, { requests: [execute('SELECT 2.0, -9e999, ?', { args })] })
  const body = await response.text()
  expect(body).toContain('{"type":"float","value":2.0},{"type":"float","value":-9e999}')
  expect(JSON.parse(body).results[0].response.result.rows[0][2]).toEqual(args[0])
})

test('parameters are numbered as in SQLite', async () => {
  const { stream } = await start()
  const named = (values: Record<string, object>) => ({
    named_args: Object.entries(values).map(([name, value]) => ({ name, value })),
  })
  const [prefixes, numbers, ...failures] = await stream.send(
    execute('SELECT 5 / :a, @a, $b, :a', named({ ':a': float(2), '@a': text('x'), b: integer(3) })),
    execute("SELECT ?2, '?', ?, $1 -- ?", { args: [1, 2, 3, 4].map(integer) }),
    execute('SELECT ?'),
    execute('SELECT 1', { args: [integer(1)] }),
    execute('SELECT :a', named({ b: integer(1) })),
    execute('SELECT ?999999999'),
    execute('SELECT ?, :a', { args: [integer(1)], ...named({ a: integer(1) }) }),
  )
  expect(prefixes.rows).toEqual([[float(2.5), text('x'), integer(3), float(2)]])
  expect(prefixes.cols).toMatchObject(['5 / :a', '@a', '$b', ':a'].map((name) => ({ name })))
  expect(numbers.rows).toEqual([[integer(2), text('?'), integer(3), integer(4)]])
  expect(failures.map(({ code }) => code)).toEqual([
    ...Array(4).fill('ARGS_INVALID'),
    'ARGS_BOTH_POSITIONAL_AND_NAMED',
  ])
})

test('the unused numbers of parameters take no memory', async () => {
  const { stream } = await start()
  // An array for each of these statements would take 5 GB.
  const steps = Array.from({ length: 20_000 }, (_, i) => {
    return { stmt: { sql: `SELECT ?${limits.parametersMax}, ${i}` } }
  })
  const [result] = await stream.send({ type: 'batch', batch: { steps } })
  expect(result.step_errors.at(-1).code).toBe('ARGS_INVALID')
})

test("errors have the codes of libSQL's server, or SQLite's extended codes", async () => {
  const { db, stream } = await start('CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES (1)')
  const codes = {
    'INSERT INTO t VALUES (1)': 'SQLITE_CONSTRAINT',
    'SELEC 1': 'SQL_PARSE_ERROR',
    'SELECT b FROM t': 'SQL_INPUT_ERROR',
    'SELECT * FROM u': 'SQLITE_UNKNOWN',
    '-- nothing': 'SQL_NO_STATEMENT',
    'SELECT 1; SELECT 2': 'SQL_MANY_STATEMENTS',
    '/* ; */ SELECT 1; -- ;': 'ok',
    'PRAGMA busy_timeout = 10': 'ok',
    COMMIT: 'SQLITE_UNKNOWN',
    VACUUM: 'REFUSED',
    'ALTER TABLE t ALTER COLUMN a TO a TEXT': 'REFUSED',
    'INSERT INTO t VALUES (last_insert_rowid())': 'REFUSED',
    'INSERT INTO t VALUES (zeroblob(2e6)) RETURNING a': 'RESPONSE_TOO_LARGE',
  }
  expect(await stream.codes(...Object.keys(codes))).toEqual(Object.values(codes))
  const extended = new RawStream(libsqlHandler(db, { extendedCodes: true, insecure: true }))
  expect(await extended.codes('INSERT INTO t VALUES (1)')).toEqual(['SQLITE_CONSTRAINT_UNIQUE'])
})

test('counters belong to their statement, and want_rows drops the rows', async () => {
  const { stream } = await start('CREATE TABLE t (id INTEGER PRIMARY KEY)')
  const id = String(2n ** 62n)
  expect(
    await stream.send(
      execute(`WITH v(a) AS (SELECT ${id}) INSERT INTO t SELECT a FROM v`),
      execute('SELECT * FROM t', { want_rows: false }),
      execute('DELETE FROM t'),
    ),
  ).toMatchObject([
    { affected_row_count: 1, last_insert_rowid: id },
    { affected_row_count: 0, last_insert_rowid: null, cols: [{ name: 'id' }], rows: [] },
    { affected_row_count: 1, last_insert_rowid: null },
  ])
})

test('a sequence stops at its first error, and can be stored', async () => {
  const { db, stream } = await start()
  const sql = `CREATE TABLE t (a UNIQUE); CREATE TABLE log (a);
    CREATE TRIGGER x AFTER INSERT ON t BEGIN INSERT INTO log VALUES (';'); END;
    INSERT INTO t VALUES (1); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2) -- end`
  const [, result] = await stream.send(
    { type: 'store_sql', sql_id: 7, sql },
    { type: 'sequence', sql_id: 7 },
    { type: 'close_sql', sql_id: 7 },
  )
  expect(result.code).toBe('SQLITE_CONSTRAINT')
  expect(await column(db, 'SELECT a FROM t UNION ALL SELECT a FROM log')).toEqual([1, ';'])
  await expect(stream.send({ type: 'sequence', sql_id: 7 })).rejects.toThrow('text 7 not found')
})

test('a cursor returns the steps whose conditions hold', async () => {
  const { handler } = await start()
  const ok = (step: number) => ({ type: 'ok', step })
  const error = (step: number) => ({ type: 'error', step })
  const conditions = [
    null,
    { type: 'and', conds: [error(0), { type: 'is_autocommit' }] },
    ok(0),
    { type: 'or', conds: [ok(2), error(2), { type: 'not', cond: ok(1) }] },
  ]
  const steps = conditions.map((condition, at) => {
    return { condition, stmt: { sql: at === 0 ? 'SELECT x' : 'VALUES (1), (2)' } }
  })
  const response = await post(handler, { baton: null, batch: { steps } }, {}, 'cursor')
  const lines = (await response.text()).trimEnd().split('\n')
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { baton: expect.any(String), base_url: null },
    { type: 'step_error', step: 0, error: { code: 'SQL_INPUT_ERROR' } },
    { type: 'step_begin', step: 1, cols: [{ name: 'column1' }] },
    { type: 'row', row: [integer(1)] },
    { type: 'row', row: [integer(2)] },
    { type: 'step_end', affected_row_count: 0 },
  ])
})

test.each([[[]], [['BEGIN']]])('describe runs nothing, after %j', async (before) => {
  const { db, stream } = await start('CREATE TABLE t (id INTEGER, name TEXT NOT NULL)')
  await stream.codes(...before)
  const describe = async (sql: string) => (await stream.send({ type: 'describe', sql }))[0]
  const id = { name: 'id', decltype: 'INTEGER' }
  expect(await describe('SELECT a.id, b.id, :x AS x FROM t a, t b WHERE ?3 AND ?;')).toEqual({
    params: [':x', null, '?3', null].map((name) => ({ name })),
    cols: [id, id, { name: 'x', decltype: null }],
    is_explain: false,
    is_readonly: true,
  })
  const insert = "INSERT OR IGNORE INTO main.t VALUES (?, 'a') RETURNING id"
  expect(await describe(insert)).toMatchObject({ cols: [id], is_readonly: false })
  expect(await describe('DROP TABLE t')).toMatchObject({ cols: [], is_readonly: false })
  expect(await describe('SELECT * FROM u')).toMatchObject({ code: 'SQLITE_UNKNOWN' })
  await stream.codes('COMMIT')
  expect(await column(db, 'SELECT count(*) FROM t')).toEqual([0])
})

test("the schema does not list Kontiki's tables", async () => {
  const { stream } = await start('CREATE TABLE t (a)')
  const queries = ['name', 'sql', '*'].map((what) => `SELECT ${what} FROM sqlite_master`)
  const results = await stream.send(...queries.map((sql) => execute(sql)))
  expect(results.map(({ rows }) => rows.length)).toEqual([1, 1, 1])
})

test('a malformed or oversized request is refused before any of it runs', async () => {
  const { db, handler } = await start('CREATE TABLE t (a)')
  const insert = execute('INSERT INTO t VALUES (1)')
  const withValue = (value: unknown) => execute('SELECT ?', { args: [value] })
  const withCondition = (condition: object) => {
    return { type: 'batch', batch: { steps: [{ condition, stmt: insert.stmt }] } }
  }
  const nested = Array(limits.nestingMax)
    .fill('not')
    .reduce((cond, type) => ({ type, cond }), { type: 'is_autocommit' })
  const stored = { type: 'store_sql', sql_id: 1, sql: `SELECT 1${' '.repeat(250_000)}` }
  const cases: [number, ...unknown[]][] = [
    [400, null],
    [400, { type: 'open_stream' }],
    [400, close, insert],
    [400, execute('SELECT 1', { sql_id: 1 })],
    [400, withValue(integer(2n ** 63n))],
    [400, withValue({ type: 'integer', value: 1 })],
    [400, withValue({ type: 'blob', base64: 'a b' })],
    [400, withCondition({ type: 'ok', step: 0 })],
    [413, withCondition(nested)],
    [413, withValue(text('x'.repeat(limits.requestBytesMax)))],
    [413, execute('SELECT 1', { args: Array(limits.containersMax).fill({}) })],
    [413, { type: 'sequence', sql: 'END;'.repeat(limits.stepsMax) }],
    [413, execute(`/* it's */ SELECT 1${',1'.repeat(limits.sqlTokensMax / 2)}, 'a'`)],
    [413, ...Array(10).fill(execute(`SELECT 1${',1'.repeat(limits.sqlTokensMax / 20)}`))],
    [413, stored, ...Array(200).fill({ type: 'describe', sql_id: 1 })],
  ]
  for (const [status, ...requests] of cases)
    expect((await post(handler, { requests: [insert, ...requests] })).status).toBe(status)
  expect((await post(handler, '{"requests":')).status).toBe(400)
  expect(await column(db, 'SELECT * FROM t')).toEqual([])
})

test('a long literal is one token', async () => {
  const { stream } = await start('CREATE TABLE t (a)')
  const literal = `'${'a,'.repeat(limits.sqlTokensMax)}'`
  expect(await stream.codes(`INSERT INTO t VALUES (${literal})`)).toEqual(['ok'])
})

test('the stored texts of a stream, and the rows of a response, are limited', async () => {
  const { stream } = await start()
  const store = (id: number, sql = 'SELECT 1') => ({ type: 'store_sql', sql_id: id, sql })
  const [tooLarge] = await stream.send(store(0, 'x'.repeat(limits.storedLengthMax + 1)))
  const ids = [...Array(limits.storedTextsMax + 1).keys()]
  const [last, tooMany] = (await stream.send(...ids.map((id) => store(id)))).slice(-2)
  expect([tooLarge.code, last.code, tooMany.code]).toEqual([
    'SQL_STORE_TOO_LARGE',
    undefined,
    'SQL_STORE_TOO_MANY',
  ])
  // As base64, each blob is 28 % of the limit.
  const large = `SELECT zeroblob(${Math.floor(limits.responseBytesMax * 0.21)})`
  const codes = await stream.codes(large, large, large, large)
  expect(codes).toEqual(['ok', 'ok', 'ok', 'RESPONSE_TOO_LARGE'])
})

test('the escapes of JSON count towards the limit of a response', async () => {
  const { stream } = await start()
  const of = (code: number) => `SELECT printf('%.*c', 20000000, char(${code}))`
  expect(await stream.codes(of(65), of(1))).toEqual(['ok', 'RESPONSE_TOO_LARGE'])
})

test('a result of numbers that 0.9.0 has sent still fits into a response', async () => {
  const { stream } = await start()
  const columns = Array(10).fill('1700000000000 + n').join(', ')
  const rows = 'WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 170000)'
  expect(await stream.codes(`${rows} SELECT ${columns} FROM r`)).toEqual(['ok'])
})

test('columns and descriptions count towards the limit of a response', async () => {
  const name = 'a'.repeat(Math.floor(limits.responseBytesMax / 200))
  const { stream } = await start(`CREATE TABLE t (${name})`)
  const sql = 'SELECT * FROM t'
  const results = await stream.send(
    ...Array(110).fill(execute(sql, { want_rows: false })),
    ...Array(110).fill({ type: 'describe', sql }),
  )
  const codes = results.map(({ code = 'ok' }) => code)
  expect(codes).toEqual([...Array(199).fill('ok'), ...Array(21).fill('RESPONSE_TOO_LARGE')])
})

test('other protocols are refused, and the handler works under any prefix', async () => {
  const { handler } = await start()
  const get = (path: string) => handler(new Request(`http://kontiki.invalid${path}`))
  for (const path of ['/v2', '/api/db/v3?a=b']) expect((await get(path)).status).toBe(200)
  for (const path of ['/', '/v3-protobuf', '/v1/execute', '/wal_log.ReplicationLog/Hello']) {
    const response = await get(path)
    expect(response.status).toBe(404)
    expect(await response.text()).toContain('no WebSockets, protobuf, embedded replicas')
  }
  expect((await get('/v3/pipeline')).status).toBe(405)
  const headers = { 'content-type': 'application/grpc-web' }
  const ofReplica = await post(handler, '', { headers }, 'wal_log.ReplicationLog/Hello')
  expect(ofReplica.headers.get('grpc-message')).toContain('no syncUrl')
})

test('a token is required if there is one, and web pages need one', async () => {
  const { db, handler: open } = await start()
  const guarded = libsqlHandler(db, { authToken: 'right', insecure: true })
  const status = async (handler: typeof open, headers: Record<string, string>) =>
    (await post(handler, { requests: [close] }, { headers })).status
  expect(await status(guarded, { authorization: 'Bearer right' })).toBe(200)
  for (const authorization of ['', 'right', 'Bearer', 'Bearer righ', 'Bearer right2'])
    expect(await status(guarded, { authorization })).toBe(401)
  expect(await status(open, { origin: 'http://page.invalid' })).toBe(403)
  for (const settings of [{ authToken: undefined }, { authToken: '' }, { authtoken: 'right' }])
    expect(() => libsqlHandler(db, settings as never)).toThrow(/authToken/)
})

test('a name can contain ::, and EXPLAIN needs no arguments', async () => {
  const { stream } = await start()
  const [named, explained] = await stream.send(
    execute('SELECT $a::b, :b', { args: [integer(1), integer(2)] }),
    execute('EXPLAIN QUERY PLAN SELECT ?, :a'),
  )
  expect(named).toMatchObject({ cols: [{ name: '$a::b' }, {}], rows: [[integer(1), integer(2)]] })
  expect(explained.rows).toHaveLength(1)
})

test('a read-only transaction runs EXPLAIN and sqlite_version()', async () => {
  const { stream } = await start('CREATE TABLE t (a)')
  const queries = ['EXPLAIN SELECT * FROM t', 'SELECT sqlite_version()', 'SELECT * FROM t']
  expect(await stream.codes('BEGIN READONLY', ...queries, 'COMMIT')).toEqual(Array(5).fill('ok'))
})

test('PRAGMA busy_timeout returns the last value of its stream', async () => {
  const { stream } = await start()
  const results = await stream.send(
    execute('PRAGMA busy_timeout=7'),
    execute('PRAGMA busy_timeout'),
  )
  expect(results.map(({ rows }) => rows)).toEqual(Array(2).fill([[integer(7)]]))
})
