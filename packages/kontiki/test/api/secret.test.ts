/** The setting `secret`: TLS without certificate files. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { tlsForSecrets } from '../../src/cluster/transport/index.ts'
import { openAdmin, openClient } from '../../src/index.ts'
import { Cluster } from './servers.ts'

const [old, next] = ['5b0e7d91c3a8f4265d17e9b08c4fa362', 'c41f9a07e6b2d8533a7c10fe94d5b826']

async function start(count: number, members: number = count): Promise<Cluster> {
  const cluster = await Cluster.start(count, { secret: old }, members)
  onTestFinished(() => cluster.end())
  return cluster
}

function warningsOf(cluster: Cluster, id: string): string[] {
  const texts: string[] = []
  cluster.running.get(id)?.on('warning', ({ text }) => texts.push(text))
  return texts
}

test('the secret changes in three rolling restarts; then the old one gets nothing', async () => {
  const cluster = await start(2)
  let value = 0
  for (const secret of [[old, next], `${next},${old}`, `${next}\n`]) {
    for (const id of ['a', 'b']) {
      await cluster.close(id)
      const server = await cluster.open(id, { secret })
      expect(await server.propose({ add: 1 })).toBe(++value)
    }
  }
  await using admin = openAdmin({ servers: cluster.addresses, secret: next })
  expect(JSON.stringify(await admin.members())).toContain(cluster.addresses.b)
  expect(await cluster.client({ secret: next }).query({ what: 'value' })).toBe(6)
  const errorOf = async (secret?: string | string[]) => {
    const [report] = await cluster.client({ secret }).status()
    return report?.error?.message
  }
  expect(await errorOf(old)).toContain('it has another secret')
  expect(await errorOf([old, next])).toContain('it has another secret')
  expect(await errorOf()).toContain('it may require TLS or a secret')
})

test('a server with another secret is refused, and both sides report it', async () => {
  const cluster = await start(2, 1)
  const ofMember = warningsOf(cluster, 'a')
  const outsider = await cluster.open('b', { secret: next })
  const ofOutsider = warningsOf(cluster, 'b')
  await waitFor('the warning of b', () => ofOutsider.some((one) => /another secret/.test(one)))
  await waitFor('the warning of a', () =>
    ofMember.some((one) => /from 127.0.0.1: it has another/.test(one)),
  )
  expect(outsider.status().cluster?.clusterId ?? null).toBe(null)
  expect([...ofMember, ...ofOutsider].join()).not.toMatch(new RegExp(`${old}|${next}`))
})

test('a connection uses TLS 1.3 with a key exchange of its own', async () => {
  const cluster = await start(1)
  const { options } = tlsForSecrets(old).rules ?? {}
  const port = Number(cluster.addresses.a?.split(':')[1])
  const socket = connect({ ...(options as object), host: '127.0.0.1', port })
  await once(socket, 'secureConnect')
  expect(socket.getProtocol()).toBe('TLSv1.3')
  expect(socket.isSessionReused()).toBe(false)
  socket.destroy()
})

test('the certificates decide, not the offered names', async () => {
  const cluster = await start(1)
  const [right, wrong] = [tlsForSecrets(old), tlsForSecrets(next)]
  const { ca } = right.rules?.options ?? {}
  for (const options of [
    { ...wrong.rules?.options, ca },
    { ...right.rules?.options, ca: wrong.rules?.options.ca },
  ]) {
    const tls = { ...right, rules: { ...right.rules, checksServers: true, options } }
    const [report] = await cluster.client({ tls }).status()
    expect(report?.status).toBe(null)
  }
})

test('all releases derive the same authority', () => {
  const secret = '0123456789abcdef'.repeat(2)
  const { subject } = new X509Certificate(String(tlsForSecrets(secret).rules?.options.ca))
  expect(subject).toMatchInlineSnapshot(`"CN=Kontiki authority 533e8db19f3d"`)
})

test.each([
  ['', /at least 32 characters/],
  [old.slice(1), /at least 32 characters/],
  [`${old},short-one`, /at least 32 characters/],
  [[], /at least 32 characters/],
  [[old, next, old], /two during a change/],
  [[old, undefined], /must be a string/],
  [null, /must be a string/],
])('the secret %j is refused, and not shown', (secret, problem) => {
  const open = () => openClient({ servers: '127.0.0.1:1', secret: secret as string })
  expect(open).toThrow(problem)
  expect(open).not.toThrow(/c3a8f426|short-one/)
})

test('a secret excludes tls', () => {
  const settings = { servers: '127.0.0.1:1', secret: old, tls: 'unverified' }
  expect(() => openClient(settings)).toThrow('secret must not be set together with tls')
})
