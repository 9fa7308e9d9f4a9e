/** The adapters from the packed files, with the real Keyv, Express and Fastify. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { installProject } from '../harness/packed-project.ts'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { readText, root } from '../tidy/tree.ts'
import { blocksOf } from './pages.ts'

let project = ''
beforeAll(async () => {
  project = await installProject(join(import.meta.dirname, 'adapters'))
})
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
  expect(stdout).toMatch(/Tests +50 passed \(50\)/)
})

test('the adapters fit the types of their libraries', async () => {
  const tsc = join(root, 'node_modules/typescript-native/bin/tsc')
  const options = '--noEmit --strict --skipLibCheck --module nodenext --target esnext --types node'
  expect(await startNode(tsc, ...options.split(' '), 'types.mts').ended).toMatchObject({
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
  const blocks = blocksOf(readText('docs/guide/adapters.md'))
  for (const name of ['expressSessionStore', 'fastifySessionStore']) {
    const { code } = blocks.find((block) => block.code.includes(name)) ?? expect.fail(name)
    writeFileSync(join(project, `${name}.mjs`), code)
  }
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
