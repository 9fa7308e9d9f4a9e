/** libSQL's packages meet a fault at each request of a transaction, and then do further work. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Worker } from 'node:worker_threads'
import { openCluster } from '@kontiki/testing'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { streamIdleMs } from '../../src/hrana/limits.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { loadLibraries } from '../orm-libraries.ts'
import { column } from './hrana.ts'
import { type Command, serveCommands, styles } from './transfers.ts'

const schema = `CREATE TABLE entries (id, amount NOT NULL, rate);
  CREATE TABLE rate (value); INSERT INTO rate VALUES (1)`

let worker: Worker

beforeAll(async () => {
  await loadLibraries()
  const folder = JSON.stringify(join(import.meta.dirname, '../orms/'))
  const code = `(${serveCommands})(require('node:module').createRequire(${folder}))`
  worker = new Worker(code, { eval: true, execArgv: [] })
  return () => worker.unref()
}, 900_000)

async function ask(command: Command): Promise<string> {
  worker.postMessage(command)
  return (await once(worker, 'message'))[0]
}

type Fault = (server: Server, pass: () => Promise<Response>) => Promise<Response>

/** A simulated cluster behind a real port. */
class Server {
  readonly cluster = openCluster(3, {
    seed: 1,
    timeoutMs: 5000,
    database: { migrations: [schema] },
  })
  handler = libsqlHandler(this.cluster.db, { insecure: true })
  /** The faults of the next requests. */
  plan: (Fault | null)[] = []

  async listen(): Promise<string> {
    await this.cluster.db.ready()
    const server = createServer(async (incoming, outgoing) => {
      const body = await text(incoming)
      const url = `http://kontiki.invalid${incoming.url}`
      const pass = () => this.handler(new Request(url, { method: 'POST', body }))
      // Clients do not wait for a request that only closes a stream.
      const fault = body.includes('"sql') ? this.plan.shift() : null
      const response = await (fault ? fault(this, pass) : pass())
      outgoing.writeHead(response.status, Object.fromEntries(response.headers))
      outgoing.end(await response.text())
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => {
      server.close().closeAllConnections()
      return this.cluster.close()
    })
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  restart(): void {
    this.handler = libsqlHandler(this.cluster.db, { insecure: true })
  }
}

const faults: Record<string, Fault> = {
  async 'a conflict'({ cluster }, pass) {
    await cluster.db.run('UPDATE rate SET value = value + 1')
    return pass()
  },
  'a timeout'({ cluster }, pass) {
    cluster.partition(['client'])
    return pass().finally(() => cluster.settle())
  },
  async 'a timeout after the append'({ cluster }, pass) {
    const lastIndex = () => cluster.status(cluster.leader as string)?.lastLogIndex
    const before = lastIndex()
    let isAnswered = false
    const response = pass().finally(() => {
      isAnswered = true
    })
    await cluster.until(() => isAnswered || lastIndex() !== before)
    cluster.partition(['client'])
    return response.finally(() => cluster.settle())
  },
  'a lost leader'({ cluster }, pass) {
    cluster.crash(cluster.leader as string)
    return pass().finally(() => cluster.settle())
  },
  async 'a long pause'({ cluster }, pass) {
    await cluster.run(streamIdleMs + 1)
    return pass()
  },
  'a restart'(server, pass) {
    server.restart()
    return pass()
  },
  async 'a restart before the response'(server, pass) {
    await pass()
    server.restart()
    return new Response('Bad Gateway', { status: 502 })
  },
}

// Some clients show only the message of an error, or only the HTTP status.
const perhapsApplied = /the write may have been applied|status\W+502/
const notApplied = /another write has changed|TRANSACTION_TIMEOUT|not answered|expired|status: 400/

describe.each(styles)('%s', (style) => {
  const sample = sampleOf(`faults of ${style}`, Object.entries(faults), 3)

  test.each(sample)('%s at each request', async (name, fault) => {
    const server = new Server()
    const connect: Command = { kind: 'connect', style, url: await server.listen() }
    const amounts = (id: number) =>
      column(server.cluster.db, `SELECT amount FROM entries WHERE id = ${id}`)
    expect([await ask(connect), await ask({ kind: 'query' })]).toEqual(['ok', 'ok'])
    for (let id = 1; ; id++) {
      server.plan = [...Array(id - 1).fill(null), fault]
      const seen = await ask({ kind: 'transfer', id })
      if (server.plan.length > 0) return expect([seen, id > 1]).toEqual(['ok', true])
      const where = `at request ${id}, after ${seen}`

      // Outside of a transaction, only a new connection makes the client for Rust drop its baton.
      const mayBeStuck = style.startsWith('libsql') && name.startsWith('a restart') && id <= 2
      if (mayBeStuck) await ask(connect)
      expect(await ask({ kind: 'transfer', id: -id, fails: true }), where).toContain('NOT NULL')
      expect(await ask({ kind: 'transfer', id: -id }), where).toBe('ok')
      expect(await ask({ kind: 'query' }), where).toBe('ok')
      expect(await amounts(-id), where).toEqual([-10, 10])

      const stored = await amounts(id)
      if (seen === 'ok') expect(stored, where).toEqual([-10, 10])
      else if (perhapsApplied.test(seen)) expect([[], [-10, 10]], where).toContainEqual(stored)
      else expect([seen, stored]).toEqual([expect.stringMatching(notApplied), []])
    }
  })
})

const invalidInsert = 'INSERT INTO entries VALUES (0, NULL, 0)'

test.each([
  [[`BEGIN; ${invalidInsert}; COMMIT`], 'NOT NULL'],
  [['BEGIN', `${invalidInsert}; COMMIT`], 'NOT NULL'],
  [['BEGIN', "SELECT load_extension('a'); COMMIT"], 'load_extension is refused'],
  [['SAVEPOINT a'], 'send BEGIN'],
  [['SAVEPOINT a; INSERT INTO entries VALUES (0, 1, 0)'], 'send BEGIN'],
])('after libsql has closed its stream with %j, no write commits alone', async (scripts, error) => {
  const server = new Server()
  await ask({ kind: 'connect', style: 'libsql: as in Python', url: await server.listen() })
  let seen = ''
  for (const sql of scripts) seen = await ask({ kind: 'script', sql })
  await ask({ kind: 'transfer', id: 1, fails: true })
  expect(await column(server.cluster.db, 'SELECT amount FROM entries')).toEqual([])
  expect(seen).toContain(error)
  expect(await ask({ kind: 'transfer', id: 2 })).toBe('ok')
})
