/** The program `bin/etcd.js` in place of `etcd`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { EtcdClient, textOf } from '../etcd/client.ts'

const path = fileURLToPath(new URL('../../../../bin/etcd.js', import.meta.url))

test('a server that starts again with the same flags continues with its data', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'etcd-command-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const [peerPort, port, metricsPort] = (await freePorts(3)) as [number, number, number]
  const peerUrl = `http://localhost:${peerPort}`
  const flags = [
    ...['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl],
    ...['--listen-client-urls', `http://localhost:${port}`],
    ...['--listen-metrics-urls', `http://localhost:${metricsPort}`],
    ...['--election-timeout', '100', '--heartbeat-interval', '20'],
  ]
  const start = async (): Promise<Program> => {
    const run = new Program([process.execPath, path, ...flags], { cwd })
    await run.says(/ready to serve client requests/)
    return run
  }
  const first = await start()
  const client = new EtcdClient(port)
  onTestFinished(() => client.close())
  await client.put('color', 'green')
  first.signal('SIGTERM')
  expect((await first.ended).status).toBe(0)
  const second = await start()
  const { kvs } = await client.range({ key: Buffer.from('color') })
  expect(textOf(kvs[0]?.value)).toBe('green')
  const health = await fetch(`http://127.0.0.1:${metricsPort}/health`)
  expect(await health.json()).toMatchObject({ health: 'true' })
  await second.kill()
})

test('a configuration file can name a Unix socket, also after a crash', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'etcd-command-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const peerUrl = `http://127.0.0.1:${(await freePorts(1))[0]}`
  const lines = [`listen-peer-urls: ${peerUrl}`, `initial-advertise-peer-urls: ${peerUrl}`]
  writeFileSync(join(cwd, 'etcd.yml'), [...lines, 'listen-client-urls: unix://s'].join('\n'))
  for (const revision of [2, 3]) {
    const run = new Program([process.execPath, path, '--config-file', 'etcd.yml'], { cwd })
    await run.says(/ready to serve client requests/)
    const client = new EtcdClient(`unix://${cwd}/s`)
    expect((await client.put('color', 'green')).header?.revision).toBe(revision)
    client.close()
    await run.kill()
  }
})
