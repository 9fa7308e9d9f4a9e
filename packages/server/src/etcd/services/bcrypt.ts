/** bcrypt, etcd's password hash. It lets passwords survive a move from etcd to Kontiki, or back. */
import { on } from 'node:events'
import { createRequire } from 'node:module'
import { Worker } from 'node:worker_threads'
import type { OtherHasher } from 'kontiki/internal/store/access/index.js'

/** The accepted costs. Each step doubles the time; the highest delays other logins by seconds. */
export const bcryptCosts = { min: 4, max: 15 } as const

/** The length of the version, the cost and the salt at the beginning of a hash. */
const saltLength = 29

export function isBcrypt(hash: string): boolean {
  const cost = Number(/^\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}$/.exec(hash)?.[1])
  return cost >= bcryptCosts.min && cost <= bcryptCosts.max
}

/** Returns the functions that check bcrypt hashes. With a `cost`, new passwords use bcrypt too. */
export function bcryptHashes(cost?: number): OtherHasher {
  return {
    accepts: isBcrypt,
    repeat: (password, hash) => hashInWorker(password, hash.slice(0, saltLength)),
    create: cost === undefined ? undefined : (password) => hashInWorker(password, cost),
  }
}

const workerSource = `
  const { parentPort, workerData: { library, password, salt } } = require('node:worker_threads')
  parentPort.postMessage({ bcryptHash: require(library).hashSync(password, salt) })`

/** Hashes in a worker thread, since bcryptjs blocks. A numeric `salt` is the cost of a new salt. */
async function hashInWorker(password: string, salt: string | number): Promise<string> {
  const library = createRequire(import.meta.url).resolve('bcryptjs')
  const workerData = { library, password, salt }
  const worker = new Worker(workerSource, { eval: true, execArgv: [], workerData })
  for await (const [message] of on(worker, 'message')) {
    // Under `node --watch`, Node sends messages of its own.
    if (typeof message?.bcryptHash === 'string') return message.bcryptHash
  }
  throw new Error('the thread of bcrypt has ended without a hash')
}
