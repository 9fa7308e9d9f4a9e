/** Three servers behind real HAProxy, with the file in `deploy`. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts, Program, waitFor } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { execute, send, token } from '../../../../test/harness/sql-requests.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { writeCertificates } from '../../src/certificates/authority.ts'
import { makeStore, withToken } from './sql-servers.ts'

const configuration = join(import.meta.dirname, '../../../../deploy/haproxy.cfg')
const names = ['a', 'b', 'c']

beforeAll(async () => void (await provideDriver()), 900_000)
beforeEach(({ skip }) =>
  skip(spawnSync('haproxy', ['-v']).status !== 0, 'haproxy is not installed'),
)

async function startCluster({ hasTls }: { hasTls: boolean }) {
  const store = await makeStore(...names)
  const [port, ...ports] = await freePorts(4)
  const certs = join(store.workplace.folder, 'certs')
  writeCertificates(certs, [{ name: 'sql', host: '127.0.0.1' }], 1)
  const tls = ['--sql-cert-file', `${certs}/sql/tls.crt`, '--sql-key-file', `${certs}/sql/tls.key`]
  const start = async (name: string): Promise<void> => {
    const flags = ['--sql-listen', `${ports[names.indexOf(name)]}`, ...(hasTls ? tls : [])]
    await (await store.startIn(withToken, name, ...flags)).says(/serving the clients of libSQL/)
  }
  await Promise.all(names.map(start))
  const env: NodeJS.ProcessEnv = { SQL_BIND: `127.0.0.1:${port}` }
  if (hasTls) env.SQL_CA_FILE = `${certs}/sql/ca.crt`
  for (const [i, name] of names.entries()) {
    env[`SQL_SERVER_${name.toUpperCase()}`] = `127.0.0.1:${ports[i]}`
  }
  const proxy = new Program(['haproxy', '-db', '-f', configuration], { env })
  onTestFinished(async () => void (await proxy.kill()))
  const url = `http://127.0.0.1:${port}`
  await waitFor('a table', () => execute(url, 'CREATE TABLE IF NOT EXISTS t (id PRIMARY KEY)'))
  const allUp = (): Promise<boolean> =>
    waitFor('the proxy uses all servers', () => {
      const changes = (name: string) =>
        proxy.errors.filter((line) => line.includes(`sql/${name} is`))
      return names.every((name) => !changes(name).at(-1)?.includes('is DOWN'))
    })
  await allUp()
  const direct = names.map((_, i) => `http://127.0.0.1:${ports[i]}`)
  return { store, proxy, url, direct, start, allUp }
}

/** An error of a server, after which nothing of the transaction is applied. */
class Refused extends Error {}

/** Runs a statement on a stream, and resolves with the next baton. */
async function step(url: string, baton: string | null, sql: string): Promise<string> {
  const response = await fetch(`${url}/v3/pipeline`, {
    method: 'POST',
    headers: { authorization: `Bearer ${token}` },
    body: JSON.stringify({ baton, requests: [{ type: 'execute', stmt: { sql } }] }),
  })
  const text = await response.text()
  if (response.status === 502 || response.status === 504) throw new Error(`${sql}: ${text}`)
  if (!response.ok || text.includes('"error"')) throw new Refused(text)
  return JSON.parse(text).baton
}

test('a rolling restart under transactions gives no unknown outcome', async () => {
  const { store, proxy, url, start, allUp } = await startCluster({ hasTls: true })
  const committed: string[] = []
  const unknown: unknown[] = []
  let isOver = false
  const write = async (client: number): Promise<void> => {
    for (let count = 0; !isOver; count++) {
      try {
        const begun = await step(url, null, 'BEGIN IMMEDIATE')
        const baton = await step(url, begun, `INSERT INTO t VALUES ('${client}-${count}')`)
        await step(url, baton, 'COMMIT')
        committed.push(`${client}-${count}`)
      } catch (error) {
        if (!(error instanceof Refused)) unknown.push(error)
        await delay(20)
      }
    }
  }
  const clients = [1, 2, 3, 4].map(write)
  onTestFinished(() => {
    isOver = true
  })
  const progress = (): Promise<boolean> => {
    const wanted = committed.length + 20
    return waitFor('further commits', () => committed.length >= wanted)
  }
  for (const name of names) {
    await progress()
    store.running.get(name)?.signal('SIGTERM')
    expect(await store.running.get(name)?.ended).toMatchObject({ status: 0 })
    await start(name)
    await allUp()
  }
  await progress()
  isOver = true
  await Promise.all(clients)
  expect(unknown, proxy.stderr).toEqual([])
  expect((await execute(url, 'SELECT id FROM t')).sort()).toEqual(committed.sort())
}, 240_000)

test('a stopping server finishes its requests, and one that is cut off loses them', async () => {
  const { store, url, direct, start, allUp } = await startCluster({ hasTls: false })
  const serverOfClients = (): Promise<string> =>
    waitFor('the server of the clients', async () => {
      const baton = await step(url, null, 'SELECT 1')
      const knows = async (one: string, i: number) => step(one, baton, 'SELECT 1').then(() => i)
      return names[await Promise.any(direct.map(knows))]
    })
  const first = await serverOfClients()
  const other = direct[(names.indexOf(first) + 1) % names.length] ?? ''
  let baton = await step(other, await step(other, null, 'BEGIN IMMEDIATE'), 'DELETE FROM t')
  const waiting = execute(url, "INSERT INTO t VALUES ('waited')").catch((error) => error)
  const holdLock = async (ms: number): Promise<void> => {
    for (const end = performance.now() + ms; performance.now() < end; await delay(100)) {
      baton = await step(other, baton, 'SELECT 1')
    }
  }
  await holdLock(500)
  store.running.get(first)?.signal('SIGTERM')
  await store.running.get(first)?.says(/stopping after/)
  // This is longer than the proxy needs to give up on a closed port.
  await holdLock(2000)
  // The stopping server refuses this request, so the proxy has to keep all of it.
  const args = [{ type: 'text', value: 'x'.repeat(1e6) }]
  const large = { type: 'execute', stmt: { sql: 'SELECT length(?)', args } }
  expect(await send(url, large)).toEqual(['1000000'])
  await step(other, baton, 'COMMIT').catch(() => {})
  expect(await waiting).toEqual([])
  await store.running.get(first)?.ended
  await start(first)
  await allUp()

  // First the server is cut off from the proxy too, and then only from the other servers.
  for (const isFrozen of [true, false]) {
    const own = await serverOfClients()
    const frozen = names.filter((name) => (name === own) === isFrozen)
    for (const name of frozen) store.running.get(name)?.signal('SIGSTOP')
    const began = performance.now()
    await expect(execute(url, 'DELETE FROM t')).rejects.toThrow()
    const seconds = (performance.now() - began) / 1000
    process.stdout.write(
      `a server that was cut off lost its client after ${seconds.toFixed(1)} s\n`,
    )
    // Without the proxy's check, the request would wait for its timeout of 30 seconds.
    expect(seconds).toBeLessThan(10)
    if (isFrozen) await waitFor('another server answers', () => execute(url, 'SELECT * FROM t'))
    for (const name of frozen) store.running.get(name)?.signal('SIGCONT')
    await allUp()
  }
}, 240_000)
