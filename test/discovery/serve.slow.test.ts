/** `kontiki serve` with discovery, with the variables and the probe of the files in deploy/. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { startNameServer } from '../harness/name-server.ts'
import { type Program, Workplace } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { readText } from '../tidy/tree.ts'

const { environment } = parse(readText('deploy/compose.yaml'))['x-server']
const manifest = parseAllDocuments(readText('deploy/kubernetes-discovery.yaml'))
const [container] = manifest.at(-1)?.toJS().spec.template.spec.containers ?? []

function openWorkplace(): Workplace {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  return workplace
}

test('a pod that loses its volume is replaced', async ({ skip }) => {
  skip(process.platform !== 'linux', 'only Linux has further loopback addresses by default')
  expect(container.env).toMatchObject([
    { name: 'KONTIKI_DISCOVER', value: environment.KONTIKI_DISCOVER },
    { name: 'KONTIKI_SECRET' },
    { name: 'KONTIKI_MISSING_VOTER' },
    { name: 'KONTIKI_QUOTA_BYTES' },
    { name: 'KONTIKI_SQL_QUERY_MEMORY' },
  ])
  const [, , , quota, queryMemory] = container.env
  const workplace = openWorkplace()
  const names = await startNameServer()
  const hosts = ['127.0.0.2', '127.0.0.3', '127.0.0.4', '127.0.0.5']
  names.records.set('kontiki', hosts.slice(0, 3))
  const [port, metrics] = await freePorts(2)
  const source: string = environment.KONTIKI_DISCOVER.replace('5001', port)
  const env = {
    KONTIKI_DISCOVER: source.replace('//', `//${names.address}/`),
    KONTIKI_SECRET: '5b0e7d91c3a8f4265d17e9b08c4fa362',
    KONTIKI_QUOTA_BYTES: quota.value,
    KONTIKI_SQL_QUERY_MEMORY: queryMemory.value,
  }
  const startPod = async (host: string): Promise<Program> => {
    const ports = ['--listen', `${host}:${port}`, '--metrics-listen', `${host}:${metrics}`]
    const pod = workplace.start(['serve', '--data-dir', host, ...ports], env)
    await pod.listens()
    const probe = `http://${host}:${metrics}${container.readinessProbe.httpGet.path}`
    await waitFor(`${probe} succeeds`, async () => (await fetch(probe)).ok)
    await pod.says(/ready: it is safe to stop the next instance/)
    return pod
  }
  const run = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = await workplace.run(args, '', env)
    return stdout + stderr
  }
  const [first] = await Promise.all(hosts.slice(0, 3).map(startPod))
  await run('kv', 'put', 'color', 'green', '--timeout', '1m')
  await first?.kill()
  rmSync(join(workplace.folder, '127.0.0.2'), { recursive: true })
  await startPod('127.0.0.2')
  // A learner is ready too. Otherwise a deploy that starts it first would never continue.
  await startPod('127.0.0.5')
  expect(await run('kv', 'get', 'color', '--timeout', '1m')).toBe('green\n')
  const explained = await run('explain', '--timeout', '30s')
  expect(explained).toMatch(/ removes \S+: another instance has the address of \S+ \(.* ago\)/)
  expect(explained).toMatch(/ gives \S+ a vote: it has caught up, and there are only 2 of 3 voters/)
})

test.each([
  [['--listen', '0.0.0.0:1'], 'would have full access'],
  [
    ['--listen', '127.0.0.1:1', '--bootstrap'],
    '--bootstrap must not be set together with discover',
  ],
  [['--listen', '127.0.0.1:1', '--servers', 'a=127.0.0.1:1'], '--servers must not be set together'],
])('serve --discover refuses %j', async (flags, message) => {
  const args = ['serve', '--data-dir', 'data', '--discover', '127.0.0.1:1', ...flags]
  const { status, stderr } = await openWorkplace().run(args)
  expect(stderr).toContain(message)
  expect(status).toBe(1)
})
