/** The program of a helper process: it runs the jobs of its server, one at a time. */
import { Worker } from 'node:worker_threads'
import type { DriverName } from '../engine/driver.ts'
import { Engine } from '../engine/engine.ts'
import { codeOf, SqlError } from '../engine/errors.ts'
import { Jobs } from './jobs.ts'
import { TrialJobs } from './trial-jobs.ts'

export type Reply =
  | { readonly value: unknown }
  | { readonly code: string | undefined; readonly message: string; readonly isShared: boolean }

/** Other code uses the same channel, so each message has a mark, and each job a number. */
export interface ToHelper {
  readonly kontiki: 'job'
  readonly number: number
  readonly job: readonly unknown[]
}

export type FromHelper =
  | { readonly kontiki: 'ready' }
  | { readonly kontiki: 'reply'; readonly number: number; readonly reply: Reply }

const send = (message: FromHelper): unknown => process.send?.(message)
const die = (): unknown => process.kill(process.pid, 'SIGKILL')

const [path = '', server = '', driverName] = process.argv.slice(2)
const driver = (driverName || undefined) as DriverName | undefined

// The main thread cannot notice the server's end while it is inside a statement.
const check = `process.ppid === ${Number(server)} || process.kill(process.pid, "SIGKILL")`
try {
  // Without an environment, the thread starts no loaders.
  new Worker(`setInterval(() => ${check}, 100)`, { eval: true, env: {} }).on('error', die).unref()
} catch (error) {
  // The system has no thread left. The server starts another helper.
  if ((error as SqlError).code === 'ERR_WORKER_INIT_FAILED') die()
  throw error
}

// The server receives these signals too, and may need its helpers until it has closed.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {})
// Closing the connection could write to the database after the next server has opened it.
for (const end of ['disconnect', 'error']) process.on(end, die)

let owners: [Jobs, TrialJobs] | undefined

function runJob(name: string, args: unknown[]): unknown {
  if (owners === undefined) {
    const engine = new Engine(path, { role: 'helper', driver })
    owners = [new Jobs(engine), new TrialJobs(engine)]
  }
  const owner = owners[name in owners[0] ? 0 : 1]
  return Reflect.apply(Reflect.get(owner, name), owner, args)
}

process.on('message', (received: ToHelper | null) => {
  if (received?.kontiki !== 'job') return
  const [name, ...args] = received.job
  let reply: Reply
  try {
    reply = { value: runJob(name as string, args) }
  } catch (error) {
    const { code, message } = error as SqlError
    const isShared = error instanceof SqlError
    reply = { code: isShared ? code : (codeOf(error) ?? code), message, isShared }
  }
  send({ kontiki: 'reply', number: received.number, reply })
})
send({ kontiki: 'ready' })
