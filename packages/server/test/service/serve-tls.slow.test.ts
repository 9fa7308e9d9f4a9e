/** `kontiki serve` with `--auto-tls` or a secret, and its page with TLS. */

import { randomBytes, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TLSSocket } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { pageAddress } from '../../../../test/harness/page-address.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { writeCertificates } from '../../src/certificates/authority.ts'
import { Store } from '../store.ts'

test('servers with --auto-tls form a cluster, which answers only with TLS', async () => {
  const store = await Store.make(['a', 'b'])
  onTestFinished(() => store.remove())
  await Promise.all(['a', 'b'].map((name) => store.start(name, '--auto-tls')))
  const put = ['kv', 'put', 'color', 'green']
  await store.runUntil([...put, '--tls', 'unverified'], ({ status }) => status === 0)
  expect((await store.run([...put, '--timeout', '1s'])).status).not.toBe(0)
  expect((await store.run(store.serveArguments('a', '--auto-tls', '--tls', 'a'))).status).toBe(2)
})

test('servers with a secret answer only clients with it, or with its folder', async () => {
  const store = await Store.make(['a', 'b'])
  const folder = mkdtempSync(join(tmpdir(), 'serve-secret-'))
  onTestFinished(() => {
    store.remove()
    rmSync(folder, { recursive: true })
  })
  const fileWith = (text: string): string[] => {
    writeFileSync(join(folder, text.slice(0, 1)), `${text}\r\n`)
    return ['--secret-file', join(folder, text.slice(0, 1))]
  }
  const secret = randomBytes(32).toString('hex')
  const [right, wrong] = [fileWith(`r${secret}`), fileWith(`w${secret}`)]
  const runs = await Promise.all(['a', 'b'].map((name) => store.start(name, ...right)))
  const put = ['kv', 'put', 'color', 'green']
  await store.runUntil([...put, ...right], ({ status }) => status === 0)
  expect((await store.run(['member', 'list', ...right])).status).toBe(0)
  expect((await store.run([...put, ...wrong, '--timeout', '2s'])).stderr).toMatch(/another secret/)
  await waitFor('the warning', () => runs.some(({ stderr }) => stderr.includes('another secret')))
  expect(runs.map(({ stderr }) => stderr).join()).not.toContain(secret)
  expect((await store.run([...put, ...fileWith('short')])).stderr).toMatch(/at least 32 char/)
  expect((await store.run([...put, ...right, '--tls', 'a'])).status).toBe(2)
  await store.run(['certs', join(folder, 'etcd'), '--from-secret', right[1] as string])
  expect((await store.run([...put, '--tls', join(folder, 'etcd')])).status).toBe(0)
})

test('the page has the certificate of its server, also after a renewal', async () => {
  const store = await Store.make(['a'])
  const certs = mkdtempSync(join(tmpdir(), 'serve-tls-'))
  onTestFinished(() => {
    store.remove()
    rmSync(certs, { recursive: true })
  })
  const renew = () => writeCertificates(certs, [{ name: 'a', host: '127.0.0.1' }], 30)
  renew()
  const run = await store.start('a', '--tls', join(certs, 'a'), '--page', '0.0.0.0:0')
  const [origin = '', token = ''] = (await pageAddress(run, store.workplace.folder)).split(
    '/#cluster=',
  )
  const options = { ca: readFileSync(join(certs, 'a/ca.crt')), headers: { origin }, agent: false }
  const ask = async (given: string) => {
    const request = get(`${origin}/events?token=${given}`, options).on('error', () => {})
    const [{ statusCode, socket }] = (await once(request, 'response')) as [IncomingMessage]
    const { serialNumber } = (socket as TLSSocket).getPeerCertificate()
    request.destroy()
    return { statusCode, serialNumber }
  }
  expect((await ask(token)).statusCode).toBe(200)
  expect((await ask('guessed')).statusCode).toBe(401)
  renew()
  const { serialNumber } = new X509Certificate(readFileSync(join(certs, 'a/tls.crt')))
  await waitFor('the new certificate', async () => (await ask('')).serialNumber === serialNumber)
})
