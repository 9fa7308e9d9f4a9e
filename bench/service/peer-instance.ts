/** One of three instances of the service on PostgreSQL, Valkey and BullMQ. */
import { Redis } from 'ioredis'
import pg from 'pg'
import { fromParent } from '../load/group.mjs'
import { loadBullMq } from '../redis/bullmq.ts'
import { clientOptions } from '../sqlite/postgres-servers.ts'
import { inTransaction } from '../sqlite/postgres-transaction.ts'
import { runInstance } from './instance.ts'
import { ReplicatedWrites, type Write, waitForReplica } from './replicated-writes.ts'
import {
  type Backend,
  type Background,
  keepJobsSeconds,
  type ShopTransaction,
  type SqlRow,
  sessionSeconds,
  workerConcurrency,
} from './shop.ts'

const { number, postgresPorts, valkeyPorts, waitsForReplica } = fromParent<{
  waitsForReplica: boolean
  postgresPorts: readonly number[]
  valkeyPorts: readonly number[]
}>()
const { Queue, Worker } = loadBullMq()
const connection = { host: '127.0.0.1', port: valkeyPorts[number] as number }
const connect = (): Redis => new Redis({ ...connection, enableAutoPipelining: true })
const valkey = connect()
const replicatedWrites = new ReplicatedWrites(connect)
const pool = new pg.Pool({
  ...clientOptions(postgresPorts[number] as number),
  max: 20,
  idleTimeoutMillis: 0,
})

const incrementScript = `
  local count = redis.call('incr', KEYS[1])
  if count == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
  return count`

const renewScript = `
  if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('expire', KEYS[1], 10) end`

function write(command: Write): Promise<unknown> {
  return waitsForReplica ? replicatedWrites.send(command) : command(valkey)
}

const statements = new Map<string, { name: string; text: string }>()

/** Runs a statement by a name, so that each connection prepares it once. */
async function query(on: pg.Pool | pg.PoolClient, sql: string, values: unknown[]) {
  let statement = statements.get(sql)
  if (statement === undefined) {
    let position = 0
    statement = { name: `s${statements.size}`, text: sql.replaceAll('?', () => `$${++position}`) }
    statements.set(sql, statement)
  }
  return (await on.query<SqlRow>({ ...statement, values })).rows
}

/** Locks rows at the default isolation level, so that no transaction has to be repeated. */
function transaction(action: (tx: ShopTransaction) => Promise<void>): Promise<void> {
  return inTransaction(pool, (client) => {
    return action({
      run: (sql, params) => query(client, sql, params),
      getForUpdate: async (sql, params) => (await query(client, `${sql} FOR UPDATE`, params))[0],
    })
  })
}

async function holdLock(onError: Background['onError']): Promise<void> {
  const key = `held-by-${number}`
  const take = () => write((to) => to.set(key, process.pid, 'EX', 10, 'NX'))
  const renew = async (): Promise<void> => {
    if ((await write((to) => to.eval(renewScript, 1, key, process.pid))) === 1) return
    onError(new Error('the lock was lost'))
    await take()
  }
  await take()
  setInterval(() => renew().catch(onError), 3333)
}

async function open(): Promise<Backend> {
  const defaultJobOptions = { attempts: 5, removeOnComplete: { age: keepJobsSeconds } }
  const queueClient = new Redis(connection)
  const queue = new Queue('receipts', { connection: queueClient, defaultJobOptions })
  const incrementHash = (await valkey.script('LOAD', incrementScript)) as string
  return {
    putSession: (key, session) =>
      write((to) => to.set(key, JSON.stringify(session), 'EX', sessionSeconds)),
    getSession: async (key) => JSON.parse((await valkey.get(key)) ?? 'null') ?? undefined,
    increment: (key, ttl) =>
      write((to) => (ttl === undefined ? to.incr(key) : to.evalsha(incrementHash, 1, key, ttl))),
    // With an array, one prepared statement serves lists of every length.
    productsById: (ids) =>
      query(pool, 'SELECT id, name, price FROM products WHERE id = ANY (?)', [ids]),
    run: (sql, params) => query(pool, sql, params),
    transaction,
    async addJob(request) {
      await queue.add('receipt', { request })
      if (waitsForReplica) await waitForReplica(queueClient)
    },
    countUnfinishedJobs: () => queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed'),
    async startBackground({ runJob, runTask, onError }) {
      const handle = ({ data }: { data: { request: number } }) => runJob(data.request)
      const workers = [
        new Worker('receipts', handle, { connection, concurrency: workerConcurrency }),
        new Worker('tasks', runTask, { connection }),
      ]
      for (const worker of workers) {
        worker.on('error', onError).on('failed', (_: unknown, error: Error) => onError(error))
      }
      const tasks = new Queue('tasks', { connection, defaultJobOptions })
      if (number === 0) await tasks.upsertJobScheduler('task', { every: 1000 })
      await holdLock(onError)
    },
  }
}

runInstance(open)
