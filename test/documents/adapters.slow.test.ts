/** The adapters from the packed files, with the real Keyv, Express, Fastify and Socket.IO. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { transformSync } from 'rolldown/utils'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { installProject } from '../harness/packed-project.ts'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { readText, root } from '../tidy/tree.ts'
import { findLeader, type Instance, startInstances, waitForTicks } from './adapter-instances.ts'
import { blocksOf } from './pages.ts'

/** The guide's first block with each of these names becomes a module of that name. */
const printedNames = [
  'expressSessionStore',
  'fastifySessionStore',
  'createAdapter',
  'rateLimitStore',
]

let project = ''
beforeAll(async () => {
  project = await installProject(join(import.meta.dirname, 'adapters'))
  const blocks = blocksOf(readText('docs/guide/adapters.md'))
  for (const name of printedNames) {
    const { code } = blocks.find((block) => block.code.includes(name)) ?? expect.fail(name)
    writeFileSync(join(project, `${name}.mjs`), code)
  }
  const recipe = readText('examples/recipes/rate-limiter-flexible.mjs')
  const settings = "storeClient: store, keyPrefix: 'rate-limits/uploads', points: 50, duration: 60"
  const use = `export const limiter = new RateLimiterKontiki({ ${settings} })`
  writeFileSync(join(project, 'RateLimiterKontiki.mjs'), recipe + use)
  const instance = readText('test/documents/adapters/instance.mts')
  writeFileSync(join(project, 'instance.mjs'), transformSync('instance.mts', instance).code)
}, 600_000)
afterAll(() => rmSync(project, { recursive: true, force: true, maxRetries: 5 }))

function startNode(...args: string[]): Program {
  const env = { NO_COLOR: '1', SESSION_SECRET: 'the secret of a test, with 32 characters' }
  const program = new Program([process.execPath, ...args], { cwd: project, env })
  onTestFinished(async () => void (await program.kill()))
  return program
}

test("Keyv's own test suite passes, and so do the tests with each library's versions", async () => {
  const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--testTimeout', '60000']
  const { status, stdout, stderr } = await startNode(...vitest).ended
  expect(status, stdout + stderr).toBe(0)
  expect(stdout).toMatch(/Tests +53 passed \(53\)/)
})

test('the adapters fit the types of their libraries', async () => {
  const tsc = join(root, 'node_modules/typescript-native/bin/tsc')
  const options = '--noEmit --strict --skipLibCheck --module nodenext --target esnext --types node'
  const files = ['types.mts', 'instance.mts', 'rate-limits.spec.mts']
  expect(await startNode(tsc, ...options.split(' '), ...files).ended).toMatchObject({
    stdout: '',
    status: 0,
  })
})

/** Repeats a request until the instance has started and its cluster has a leader. */
function visit(port: number, path: string, cookie = '') {
  return waitFor(`an answer to ${path}`, async () => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie } })
    if (!response.ok) throw new Error(await response.text())
    return { body: await response.json(), cookie: response.headers.get('set-cookie') ?? '' }
  })
}

test('a session survives the loss of the instance that made it', async () => {
  const ports = await freePorts(9)
  const ids = ['a', 'b', 'c']
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[6 + at]}`]))
  const [first] = ids.map((id, at) => {
    const settings = JSON.stringify({ id, servers, dataDir: `data-${id}`, bootstrap: true })
    return startNode('service.mjs', settings, String(ports[at]), String(ports[3 + at]))
  })
  const frameworks = [ports.slice(0, 3), ports.slice(3, 6)] as [number, number, number][]
  const cookies: string[] = []
  for (const [a] of frameworks) cookies.push((await visit(a, '/login')).cookie.split(';')[0] ?? '')
  await first?.kill()
  for (const [at, [, b, c]] of frameworks.entries()) {
    expect((await visit(b, '/user')).body).toEqual({ user: null })
    expect((await visit(b, '/user', cookies[at])).body).toEqual({ user: 'ada' })
    expect((await visit(c, '/user', cookies[at])).body).toEqual({ user: 'ada' })
    await visit(c, '/logout', cookies[at])
    expect((await visit(b, '/user', cookies[at])).body).toEqual({ user: null })
  }
})

test('exactly 50 of 150 concurrent requests to three instances pass a limit of 50', async () => {
  const instances = await startInstances(project)
  for (const path of ['/api', '/flexible']) {
    const urls = instances.flatMap(({ url }) => Array<string>(50).fill(url + path))
    const statuses = await Promise.all(urls.map(async (url) => (await fetch(url)).status))
    expect(statuses.sort(), path).toEqual([...Array(50).fill(200), ...Array(100).fill(429)])
  }
})

test('clients get each broadcast once, through a killed leader and a rolling deploy', async () => {
  let running = await startInstances(project)
  const all = [...running]
  for (const { client, name } of running) client.emit('start', name)
  await waitForTicks(running)

  async function replace(old: Instance, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    running = running.filter((one) => one !== old)
    old.program.signal(signal)
    const { status, stdout: sent, stderr } = await old.program.end()
    await waitForTicks(running)
    if (signal === 'SIGTERM') {
      expect(status, stderr).toBe(0)
      expect(stderr).not.toContain('KONTIKI_SOCKET_IO')
      for (const { ticks } of running) expect(ticks[old.name]?.at(-1)).toBe(Number(sent) - 1)
    }
    await waitFor('two sockets', async () => (await running[0]?.client.emitWithAck('count')) === 2)
    const next = await old.startAgain()
    running.push(next)
    all.push(next)
    next.client.emit('start', next.name)
    await waitForTicks(running)
    for (const { ticks } of running) expect(ticks[next.name]?.[0]).toBe(0)
  }

  await replace(await findLeader(running), 'SIGKILL')
  for (const old of [...running]) await replace(old, 'SIGTERM')
  for (const { name, ticks } of all) {
    for (const [sender, numbers] of Object.entries(ticks)) {
      const [first = 0] = numbers
      expect(numbers, `from ${sender} to ${name}`).toEqual(numbers.map((_, at) => first + at))
    }
  }
})

test('without a majority, an instance still broadcasts to its own clients', async () => {
  const [last, ...others] = (await startInstances(project)) as [Instance, ...Instance[]]
  last.client.emit('start', last.name)
  await waitFor('three sockets', async () => (await last.client.emitWithAck('count')) === 3)
  await Promise.all(others.map(({ program }) => program.kill()))
  expect(await last.client.emitWithAck('count')).toBe(1)
  await waitFor('the warning', () => last.program.stderr.includes('KONTIKI_SOCKET_IO'))
  await waitForTicks([last])

  const back = await Promise.all(others.map((one) => one.startAgain()))
  for (const { client, name } of back) client.emit('start', name)
  await waitForTicks([last, ...back])
  const own = last.ticks[last.name] ?? []
  expect(own).toEqual([...own.keys()])

  await Promise.all(back.map(({ program }) => program.kill()))
  last.program.signal('SIGTERM')
  expect(await last.program.end()).toMatchObject({ status: 0 })
})
