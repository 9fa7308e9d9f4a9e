/** `kontiki-etcd` as a process: its ports, its log, its start and its end. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { get, request } from 'node:http'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Client, credentials } from '@grpc/grpc-js'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient } from '../etcd/client.ts'

const program = fileURLToPath(new URL('../../../../bin/etcd.js', import.meta.url))
const ready = /ready to serve client requests/
const urlOf = (port: number | undefined): string => `http://127.0.0.1:${port}`

async function cluster(size: number) {
  const cwd = mkdtempSync(join(tmpdir(), 'etcd-process-'))
  onTestFinished(() => rmSync(cwd, { recursive: true, maxRetries: 10 }))
  const [ports, peers] = [await freePorts(size), (await freePorts(size)).map(urlOf)]
  const start = (at: number, flags: string[] = [], env = {}): Program => {
    const usual = [
      `--name=m${at}`,
      `--initial-cluster=${peers.map((url, index) => `m${index}=${url}`).join()}`,
      ...[`--listen-peer-urls=${peers[at]}`, `--initial-advertise-peer-urls=${peers[at]}`],
      `--listen-client-urls=${urlOf(ports[at])}`,
    ]
    const options = { cwd, env: { ...process.env, ...env } }
    const run = new Program([process.execPath, program, ...usual, ...flags], options)
    onTestFinished(async () => void (await run.kill()))
    return run
  }
  return { cwd, ports, start }
}

function statusOf(url: string, headers = {}): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { headers }, (response) => resolve(response.resume().statusCode)).on('error', reject)
  })
}

test('the flags for HTTP select its port, its paths, its hosts and its origins', async () => {
  const { ports, start } = await cluster(1)
  const [port] = await freePorts(1)
  const http = urlOf(port)
  const allowed = ['--host-whitelist=127.0.0.1,::1', '--cors=https://a.example']
  const urls = `--listen-client-http-urls=http://0.0.0.0:${port}`
  await start(0, [urls, '--enable-grpc-gateway=false', ...allowed]).says(ready)
  expect(await statusOf(`${http}/health`)).toBe(200)
  expect(await statusOf(`${urlOf(ports[0])}/health`)).toBe(404)
  const put = await fetch(`${http}/v3/kv/put`, { method: 'POST', body: '{"key":"YQ=="}' })
  expect(put.status).toBe(404)
  expect(await statusOf(`${http}/metrics`, { host: 'b.example' })).toBe(421)
  expect(await statusOf(`${http}/metrics`, { origin: 'https://b.example' })).toBe(403)
  expect(await statusOf(`${http}/metrics`, { origin: 'https://a.example' })).toBe(200)
  const addresses = Object.values(networkInterfaces()).flat()
  if (!addresses.some((one) => one?.address === '::1')) return
  expect(await statusOf(`http://[::1]:${port}/version`)).toBe(200)
})

test('a server notifies systemd, logs to a file, and outlives SIGHUP', async () => {
  const { cwd, ports, start } = await cluster(1)
  const script = '#!/bin/sh\necho "$@" $NOTIFY_SOCKET >> log\n'
  writeFileSync(join(cwd, 'systemd-notify'), script, { mode: 0o755 })
  const env = { PATH: cwd, NOTIFY_SOCKET: '/notify', ETCD_VERSION: '1' }
  const run = start(0, ['--log-output=log,stderr'], env)
  await run.says(ready)
  const log = (): string => readFileSync(join(cwd, 'log'), 'utf8')
  await waitFor('the notification', () => /ready to serve.*--ready \/notify/s.test(log()))
  run.signal('SIGHUP')
  expect(await statusOf(`${urlOf(ports[0])}/health`)).toBe(200)
  run.signal('SIGTERM')
  expect((await run.ended).status).toBe(0)
  expect(log()).toContain('stopping after SIGTERM')
})

test('a member without a cluster answers probes, and takes no client of gRPC', async () => {
  const { ports, start } = await cluster(2)
  await start(0).listens()
  const client = new Client(`127.0.0.1:${ports[0]}`, credentials.createInsecure())
  onTestFinished(() => client.close())
  const connects = (ms: number) =>
    new Promise((resolve) => client.waitForReady(Date.now() + ms, (error) => resolve(!error)))
  expect(await statusOf(`${urlOf(ports[0])}/livez`)).toBe(200)
  expect(await connects(1000)).toBe(false)
  start(1)
  expect(await connects(60_000)).toBe(true)
})

test('a rolling restart cuts off no write, and ends the watches', async () => {
  const { ports, start } = await cluster(3)
  const patient = ['--heartbeat-interval=250', '--election-timeout=2000']
  const runs = ports.map((_, at) => start(at, patient))
  await Promise.all(runs.map((run) => run.says(ready)))
  for (const [at, run] of runs.entries()) {
    const clients = ports.map((port) => new EtcdClient(port))
    const own = clients[at] as EtcdClient
    const watch = own.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
    watch.send({ create_request: { key: bytesOf('idle') } })
    await watch.next()
    const failures: string[] = []
    let [written, isRestarted] = [0, false]
    const writers = [...clients, own, own, own].map(async (client) => {
      try {
        for (; !isRestarted; written++) await client.put('key', 'value')
      } catch (error) {
        // A call without a connection was never sent, so a client can repeat it elsewhere.
        const isUnsent = client === own && /No connection established/.test(`${error}`)
        if (!isUnsent) failures.push(`${error}`)
      }
    })
    await waitFor('some writes', () => written > 30)
    run.signal('SIGTERM')
    await expect(watch.next()).rejects.toThrow('etcdserver: server stopped')
    expect((await run.ended).status).toBe(0)
    await start(at, patient).says(ready)
    isRestarted = true
    await Promise.all(writers)
    for (const client of clients) client.close()
    expect(failures).toEqual([])
  }
})

test('a stopping member answers a running request of the gateway', async () => {
  const { ports, start } = await cluster(1)
  const run = start(0)
  await run.says(ready)
  const options = { method: 'POST', headers: { expect: '100-continue' } }
  const put = request(`${urlOf(ports[0])}/v3/kv/put`, options)
  await once(put, 'continue')
  run.signal('SIGTERM')
  await run.says(/stopping after SIGTERM/)
  const [response] = await once(put.end('{"key":"YQ=="}'), 'response')
  expect(response).toMatchObject({ statusCode: 200, headers: { connection: 'close' } })
  expect((await run.ended).status).toBe(0)
})
