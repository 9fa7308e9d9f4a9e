/** The code of the service, which is the same for all systems, and what it needs from a system. */
import {
  accountCount,
  hasLastingCounter,
  productCount,
  type Request,
  range,
  type Transfer,
  userCount,
} from './requests.ts'

export type SqlRow = Readonly<Record<string, unknown>>

/** Runs a statement whose parameters are written as `?`. Resolves with the rows that it returns. */
export type RunSql = (sql: string, params: (number | string)[]) => Promise<readonly SqlRow[]>

export interface Session {
  readonly user: number
  readonly data: string
}

export interface ShopTransaction {
  readonly run: RunSql
  /** Reads a row that the transaction is going to change. */
  getForUpdate(sql: string, params: number[]): Promise<SqlRow | null | undefined>
}

/** What runs beside the requests in each instance. The system also holds a lock. */
export interface Background {
  runJob(request: number): Promise<void>
  /** Runs every second, in one of the instances. */
  runTask(): Promise<void>
  onError(error: unknown): void
}

/** One system's way to store the data of the service. */
export interface Backend {
  putSession(key: string, session: Session): Promise<unknown>
  getSession(key: string): Promise<Session | undefined>
  increment(key: string, ttlSeconds: number | undefined): Promise<unknown>
  productsById(ids: number[]): Promise<readonly SqlRow[]>
  readonly run: RunSql
  transaction(action: (tx: ShopTransaction) => Promise<void>): Promise<void>
  addJob(request: number): Promise<unknown>
  countUnfinishedJobs(): Promise<number>
  startBackground(background: Background): Promise<void>
}

export const workerConcurrency = 16
export const keepJobsSeconds = 60
export const sessionSeconds = 7 * 86_400

/**
 * Returns the schema, given the system's type for a generated id. No request writes shipments or
 * refunds, but a table that others refer to can be slower to write.
 */
export function schemaWith(generatedId: string): string {
  return `
    CREATE TABLE products (
      id INTEGER PRIMARY KEY, name TEXT NOT NULL, price INTEGER NOT NULL,
      sold INTEGER NOT NULL DEFAULT 0, updates INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE order_lines (
      id ${generatedId} PRIMARY KEY, request INTEGER NOT NULL, line INTEGER NOT NULL,
      product INTEGER NOT NULL REFERENCES products (id), note TEXT NOT NULL,
      UNIQUE (request, line));
    CREATE INDEX order_lines_by_product ON order_lines (product);
    CREATE TABLE shipments (id INTEGER PRIMARY KEY, line INTEGER REFERENCES order_lines (id));
    CREATE INDEX shipments_by_line ON shipments (line);
    CREATE TABLE refunds (id INTEGER PRIMARY KEY, line INTEGER REFERENCES order_lines (id));
    CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE transfers (
      request INTEGER PRIMARY KEY, source INTEGER REFERENCES accounts (id),
      target INTEGER REFERENCES accounts (id), amount INTEGER);
    CREATE TABLE receipts (request INTEGER PRIMARY KEY)`
}

const note = 'x'.repeat(100)

export async function fill(backend: Backend): Promise<void> {
  const products = range(productCount).map((id) => `(${id}, 'product number ${id}', ${id % 500})`)
  while (products.length > 0) {
    await backend.run(
      `INSERT INTO products (id, name, price) VALUES ${products.splice(0, 500)}`,
      [],
    )
  }
  const accounts = range(accountCount).map((id) => `(${id}, 0)`)
  await backend.run(`INSERT INTO accounts VALUES ${accounts}`, [])
  const data = 'x'.repeat(200)
  await Promise.all(
    range(userCount).map((user) => backend.putSession(`sessions/${user}`, { user, data })),
  )
}

export function backgroundOf(backend: Backend, onError: Background['onError']): Background {
  return {
    async runJob(request) {
      await backend.run('INSERT INTO receipts VALUES (?) ON CONFLICT DO NOTHING', [request])
    },
    async runTask() {
      await backend.increment('task-runs', undefined)
    },
    onError,
  }
}

export async function serve(backend: Backend, request: Request): Promise<void> {
  const { user } = request
  const session = await backend.getSession(`sessions/${user}`)
  if (session?.user !== user) throw new Error('wrong answer: the session is missing')
  await backend.increment(`requests/${user}`, hasLastingCounter(user) ? undefined : 60)
  await doWork(backend, request)
}

function doWork(backend: Backend, request: Request): Promise<unknown> {
  switch (request.kind) {
    case 'query':
      return listProducts(backend, request.firstProduct, request.length)
    case 'insert':
      return insertOrder(backend, request.id, request.products)
    case 'update':
      return updateProduct(backend, request.product)
    case 'transaction':
      return backend.transaction((tx) => transfer(tx, request.id, request))
    case 'job':
      return backend.addJob(request.id)
  }
}

async function listProducts(backend: Backend, first: number, length: number): Promise<void> {
  // The stride has no factor in common with the number of products, so all ids differ.
  const ids = range(length).map((at) => (first + 37 * at) % productCount)
  const rows = await backend.productsById(ids)
  if (rows.length !== length) throw new Error('wrong answer: products are missing')
}

async function insertOrder(backend: Backend, request: number, products: readonly number[]) {
  const rows = await backend.run(
    `INSERT INTO order_lines (request, line, product, note)
      VALUES ${products.map(() => '(?, ?, ?, ?)')} RETURNING id`,
    products.flatMap((product, line) => [request, line, product, note]),
  )
  const ids = new Set(rows.map(({ id }) => id))
  if (ids.size !== products.length) throw new Error('wrong answer: ids are missing')
}

async function updateProduct(backend: Backend, product: number): Promise<void> {
  const [row] = await backend.run(
    `UPDATE products SET updates = updates + 1,
      sold = (SELECT count(*) FROM order_lines WHERE product = ?) WHERE id = ? RETURNING *`,
    [product, product],
  )
  if (row?.id !== product) throw new Error('wrong answer: the product is missing')
}

/** Runs five statements. The order of the accounts prevents deadlocks in PostgreSQL. */
async function transfer(tx: ShopTransaction, request: number, details: Transfer): Promise<void> {
  const { source, target, amount } = details
  for (const id of [Math.min(source, target), Math.max(source, target)]) {
    const account = await tx.getForUpdate('SELECT balance FROM accounts WHERE id = ?', [id])
    const balance = Number(account?.balance) + (id === source ? -amount : amount)
    await tx.run('UPDATE accounts SET balance = ? WHERE id = ?', [balance, id])
  }
  const insert = 'INSERT INTO transfers VALUES (?, ?, ?, ?) RETURNING request'
  await tx.run(insert, [request, source, target, amount])
}
