/** Several processes open the same directory: one runs the member, and another takes over. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { directoryHolder } from '../../src/cluster/disk/index.ts'
import { connectStore, openStore } from '../../src/index.ts'
import { memberOf, openStoreMember } from '../../src/store/open-store/index.ts'

const library = new URL('../../dist/index.js', import.meta.url).href

/** Answers each message with the value of the expression in it. */
const source = `
  const kontiki = await import(${JSON.stringify(library)})
  const counter = kontiki.defineMachine({
    version: 1,
    state: () => ({ value: 0 }),
    commands: { add: (state, number) => (state.value += number) },
    queries: { value: (state) => state.value },
  })
  let store, kept
  process.on('message', async (code) => {
    try {
      process.send({ value: await eval('(async () => (' + code + '))()') })
    } catch ({ code, message }) {
      process.send({ error: { code, message } })
    }
  })`

class Worker {
  readonly program = new Program([process.execPath, '--input-type=module', '-e', source], {
    hasChannel: true,
  })
  readonly pid = this.program.child.pid

  constructor() {
    onTestFinished(async () => void (await this.program.kill()))
  }

  async run(code: string): Promise<unknown> {
    this.program.child.send(code)
    const died = this.program.ended.then(({ stderr }) => [{ error: { message: stderr } }])
    const [{ value, error }] = await Promise.race([once(this.program.child, 'message'), died])
    if (error === undefined) return value
    throw Object.assign(new Error(), error)
  }

  async open(settings: object, more = '', opener = 'openStore'): Promise<this> {
    await this.run(
      `void (store = await kontiki.${opener}({ ...${JSON.stringify(settings)}, ${more} }))`,
    )
    return this
  }
}

async function place() {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-workers-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  const servers = { a: `127.0.0.1:${(await freePorts(1))[0]}` }
  // Too long for the address of a socket.
  const dataDir = join(folder, 'd'.repeat(100))
  return { id: 'a', servers, dataDir, bootstrap: true, timeoutMs: 60_000, segmentBytes: 1 << 20 }
}

/** Ends the worker with the member. `paused` is stopped until another one has taken over. */
async function endHolder(workers: Worker[], dataDir: string, how: string, paused?: Worker) {
  const findHolder = async () => {
    const name = await directoryHolder(dataDir)
    return workers.find(({ pid }) => name === `process ${pid}`)
  }
  const holder = await waitFor('a holder', findHolder)
  workers.splice(workers.indexOf(holder), 1)
  const ended = how === 'close' ? holder.run('store.close()') : holder.program.kill()
  paused?.program.signal('SIGSTOP')
  await ended
  if (workers.length > 0) await waitFor('the next holder', findHolder)
  paused?.program.signal('SIGCONT')
}

/** Puts a key again and again. Its version counts the puts that were applied. */
const writing = `void (kept = { stop: false, puts: 0 }, kept.done = Promise.all(
  [1, 2, 3, 4].map(async () => {
    for (; !kept.stop; kept.puts++) await store.put('written', 1)
  })))`

test.each([{}, { thread: true }])(
  'a lock, a lease, a watch and writes outlast the member: %j',
  async (more) => {
    const settings = { ...(await place()), ...more }
    const others = [await new Worker().open(settings)]
    const user = await new Worker().open(settings)
    others.push(...(await Promise.all([1, 2].map(() => new Worker().open(settings)))))
    await user.run(`store.put('leased', 1, { lease: await store.lease('60s') })`)
    await user.run(`new Promise((held) => store.lock('job', (lock) => {
    held(void (globalThis.lock = lock))
    return new Promise(() => {})
  }, { ttl: '60s' }))`)
    await user.run(`void (globalThis.changes = store.watch('written', { fromRevision: 1 }))`)
    await user.run(`void (globalThis.first = changes.next())`)
    await user.run(writing)
    for (const how of ['kill', 'close', 'kill']) {
      const before = Number(await user.run('kept.puts'))
      await waitFor('more puts', async () => Number(await user.run('kept.puts')) > before + 20)
      await endHolder(others, settings.dataDir, how, user)
    }
    const puts = await user.run('(kept.stop = true, await kept.done, kept.puts)')
    expect(await user.run(`(await store.get('written')).version`)).toBe(puts)
    expect(await user.run(`(await first).value.entry.version`)).toBe(1)
    const watched = `for (let version = 2; version <= ${puts}; version++) {
    if ((await changes.next()).value.entry.version !== version) return version
  }`
    expect(await user.run(`(async () => { ${watched} })()`)).toBe(undefined)
    expect(await user.run(`[lock.signal.aborted, (await store.get('leased')).value]`)).toEqual([
      false,
      1,
    ])
    expect(await directoryHolder(settings.dataDir)).toBe(`process ${user.pid}`)
    const late = await new Worker().open(settings)
    await expect(late.run(`store.lock('job', () => {}, { wait: false })`)).rejects.toMatchObject({
      code: 'LOCK_BUSY',
    })
    await late.run('(await store.close(), setImmediate(() => process.disconnect()), null)')
    await once(late.program.child, 'exit')
  },
)

test('workers reach the leader through a follower, with a secret and access control', async () => {
  const { dataDir, timeoutMs } = await place()
  const ports = await freePorts(3)
  const servers = Object.fromEntries(
    ['a', 'b', 'c'].map((id, at) => [id, `127.0.0.1:${ports[at]}`]),
  )
  const common = { servers, bootstrap: true, timeoutMs, secret: '5b0e7d91c3a8f4265d17e9b08c4fa362' }
  const open = (id: string) => openStoreMember({ ...common, id, dataDir: `${dataDir}${id}` })
  const [b, c] = await Promise.all([open('b'), open('c')])
  onTestFinished(async () => void (await Promise.all([b.close(), c.close()])))
  const patient = { electionTimeoutMinMs: 30_000, electionTimeoutMaxMs: 31_000 }
  const settings = { ...common, id: 'a', dataDir, raft: patient }
  const workers = await Promise.all([1, 2, 3].map(() => new Worker().open(settings)))
  for (const change of [
    { action: 'addUser', user: 'root', passwordHash: '' },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: 's'.repeat(32) },
  ] as const) {
    await waitFor('the change', () => b.propose({ kind: 'access', change }))
  }
  const unauthenticated = connectStore({ servers, secret: common.secret, timeoutMs })
  await expect(unauthenticated.get('k').finally(() => unauthenticated.close())).rejects.toThrow(
    /user/,
  )
  await endHolder(workers, dataDir, 'kill')
  for (const worker of workers) {
    await worker.run(`(kept = store.watch('k'), store.put('k', ${worker.pid}))`)
    expect(await worker.run('(await kept.next()).value.entry.value')).toBe(worker.pid)
    await worker.run('store.server.ready()')
    expect(await worker.run('store.server.status().id')).toBe('a')
  }
})

test('a machine that a reload adds works in all workers, after the old member', async () => {
  const settings = await place()
  const old = await new Worker().open(settings)
  const open = () => new Worker().open(settings, 'machines: { counter }')
  const workers = await Promise.all([open(), open()])
  const added = workers.map((worker) => worker.run('store.machines.counter.commands.add(1)'))
  await old.run('store.close()')
  expect((await Promise.all(added)).sort()).toEqual([1, 2])
  for (const worker of workers) {
    expect(await worker.run('store.machines.counter.queries.value()')).toBe(2)
  }
})

test('a module beside the member, such as the console, starts with the takeover', async () => {
  const settings = await place()
  const first = await new Worker().open(settings)
  const [store, closing] = [await openStore(settings), await openStore(settings)]
  onTestFinished(() => store.close())
  const warnings = collectWarnings()
  const module = 'data:text/javascript,export const extend = (member) => member.server.id'
  const extended = memberOf(store)?.extend?.(module, null)
  await waitFor('the warning', () => warnings.some((text) => text.includes('serveConsole')))
  const rejected = memberOf(closing)
    ?.extend?.(module, null)
    .catch((error) => error)
  await closing.close()
  expect(await rejected).toMatchObject({ code: 'CLOSED' })
  await first.program.kill()
  expect(await extended).toBe('a')
})

test('with discovery, a member that another worker takes over keeps its vote', async () => {
  const { dataDir, timeoutMs, servers } = await place()
  const common = { discover: [servers.a], size: 1, timeoutMs, replaceAfterMs: 120_000 }
  const open = () => new Worker().open({ ...common, dataDir, listen: servers.a })
  const workers = await Promise.all([open(), open()])
  for (const worker of workers) await worker.run('store.ready()')
  const learner = await openStore({ ...common, storage: 'memory', listen: '127.0.0.1:0' })
  onTestFinished(() => learner.close())
  await learner.ready()
  await endHolder(workers, dataDir, 'close')
  await learner.put('k', 1)
  expect(learner.server.status().leaderId).toBe(await workers[0]?.run('store.server.id'))
})
