/**
 * TLS with the certificates of `kontiki certs`: what members, clients and unauthenticated peers can
 * do.
 */
import { createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto'
import { cpSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { connectStore, type MemberStore, openAdmin, openStore } from 'kontiki'
import { credentialsOf, tlsFilesIn } from 'kontiki/internal/api/settings/index.js'
import { Credentials, TcpDialer, TcpListener } from 'kontiki/internal/cluster/transport/index.js'
import { type Hello, noBoot } from 'kontiki/internal/consensus/ports/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { afterAll, describe, expect, onTestFinished, type TestContext, test, vi } from 'vitest'
import { writeCertificates } from '../../src/certificates/authority.ts'
import { serveEtcd } from '../../src/etcd/index.ts'

const host = '127.0.0.1'
const folder = mkdtempSync(join(tmpdir(), 'kontiki-tls-'))
afterAll(() => rmSync(folder, { recursive: true }))

/** Creates an authority with the servers a, b and c, and a client. Returns paths in its folder. */
function authority(): (path: string) => string {
  const directory = mkdtempSync(join(folder, 'certs-'))
  const servers = ['a', 'b', 'c'].map((name) => ({ name, host }))
  writeCertificates(directory, [...servers, { name: 'app' }], 1)
  return (path) => join(directory, path)
}

const ours = authority()
const theirs = authority()
const keysOf = (path: string) => credentialsOf(path)?.serverOptions ?? {}

/** With this quota, an idle server adds nothing to its log. */
const limits = { timeoutMs: 60_000, quotaBytes: 2 ** 31 }

async function member(
  t: TestContext,
  id: string,
  tls: string,
  servers = `${id}=${host}:0`,
): Promise<MemberStore> {
  const store = await openStore({ id, servers, storage: 'memory', tls, ...limits })
  t.onTestFinished(() => store.close())
  return store
}

function client(t: TestContext, servers: string, tls: string) {
  const store = connectStore({ servers, tls, timeoutMs: 60_000 })
  t.onTestFinished(() => store.close())
  return store
}

async function listen(server: Server, atEnd = onTestFinished): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, host, resolve))
  atEnd(() => void server.close())
  return `${host}:${(server.address() as AddressInfo).port}`
}

function closed(socket: Socket): Promise<unknown> {
  return new Promise((resolve) =>
    socket
      .on('error', () => {})
      .on('close', resolve)
      .resume(),
  )
}

const portOf = (address: string): number => Number(address.split(':')[1])

// The tests mostly wait for elections, and for the next reading of the files.
describe.concurrent('with TLS', () => {
  test('members, clients and operators with certificates work together', async (t) => {
    const ports = await freePorts(3)
    const names = ['a', 'b', 'c']
    const servers = names.map((id, at) => `${id}=${host}:${ports[at]}`).join()
    const members = await Promise.all(names.map((id) => member(t, id, ours(id), servers)))
    for (const one of members) await one.update('count', (count = 0) => Number(count) + 1)
    expect(await client(t, servers, ours('app')).get('count')).toMatchObject({ value: 3 })
    const admin = openAdmin({ servers, tls: ours('app') })
    t.onTestFinished(() => admin.close())
    expect((await admin.members({ timeoutMs: 60_000 })).members).toHaveLength(3)
  })

  test('a certificate for one cluster sets its id, and is refused by another', async (t) => {
    const path = authority()
    writeCertificates(path('.'), [{ name: 'a', host }, { name: 'app' }], 1, 'red')
    writeCertificates(path('.'), [{ name: 'b', host }], 1, 'blue')
    writeCertificates(path('.'), [{ name: 'a', host }], 2)
    const { server } = await member(t, 'a', path('a'))
    await client(t, server.address, path('app')).put('key', 1)
    expect(server.status().cluster?.clusterId).toBe('red')
    const warnings: string[] = []
    server.on('warning', ({ text }) => warnings.push(text))
    const port = portOf(server.address)
    await closed(connectTls({ host, port, ...keysOf(path('b')) } as object))
    expect(warnings.join()).toContain('is for the cluster "blue", not for "red"')
    const socket = credentialsOf(path('b'))?.connect(host, port, 'a')
    const error = await new Promise((resolve) => socket?.on('error', resolve))
    expect(String(error)).toContain('is for the cluster "red", not for "blue"')
    const other = { id: 'b', servers: `b=${host}:0`, tls: path('b'), clusterId: 'red' }
    await expect(openStore({ ...other, storage: 'memory' })).rejects.toThrow('must be blue')
  })

  test('traffic cannot be read, changed or replayed', async (t) => {
    const store = await member(t, 'a', ours('a'))
    await store.ready()
    const port = portOf(store.server.address)
    const recordings: Buffer[][] = []
    let flips = false
    const tap = createServer((from) => {
      const to = connect(port, host)
      const recording: Buffer[] = []
      recordings.push(recording)
      from.on('data', (bytes: Buffer) => {
        recording.push(Buffer.from(bytes))
        if (flips) bytes[bytes.length - 20] = (bytes.at(-20) ?? 0) ^ 1
        flips = false
        to.write(bytes)
      })
      to.pipe(from)
      void Promise.race([closed(from), closed(to)]).then(() => [from.destroy(), to.destroy()])
    })
    const tapped = client(t, await listen(tap, t.onTestFinished), ours('app'))
    await tapped.put('key', 'a secret')
    flips = true
    await tapped.put('key', 'another secret')
    const recorded = Buffer.concat(recordings.flat())
    await tapped.close()
    await store.ready()
    const { lastLogIndex } = store.server.status()
    expect(recorded.includes('secret')).toBe(false)
    await closed(connect(port, host).end(recorded))
    expect(await store.get('key')).toMatchObject({ value: 'another secret', version: 2 })
    expect(store.server.status().lastLogIndex).toBe(lastLogIndex)
  })

  test("etcd's API needs a certificate too, and follows changes of the files", async (t) => {
    const own = authority()
    const tls = own('a')
    const store = await openStoreMember({ id: 'a', servers: `a=${host}:0`, storage: 'memory', tls })
    t.onTestFinished(() => store.close())
    const port = await serveEtcd(store, { clients: [{ host, port: 0 }], tls, onError: () => {} })
    const answers = (keys: object) => {
      const options = { host, port, ...keys, agent: false, rejectUnauthorized: false }
      return new Promise<boolean>((resolve) => {
        get(options, (response) => response.resume().on('end', () => resolve(true))).on(
          'error',
          () => resolve(false),
        )
      })
    }
    expect(await answers(keysOf(own('app')))).toBe(true)
    expect(await answers(keysOf(theirs('app')))).toBe(false)
    cpSync(theirs('a'), tls, { recursive: true })
    await waitFor('the new authority', () => answers(keysOf(theirs('app'))))
    expect(await answers(keysOf(own('app')))).toBe(false)
    expect(await answers({})).toBe(false)
  })

  test('a server reports why it has refused a connection, but not each time', async (t) => {
    const { server } = await member(t, 'a', ours('a'))
    const warnings: string[] = []
    server.on('warning', ({ code, text }) => code === 'CERTIFICATE' && warnings.push(text))
    const keys: object = { ...keysOf(theirs('app')), rejectUnauthorized: false }
    for (const _ of [1, 2, 3]) await closed(connectTls(portOf(server.address), host, keys))
    await waitFor('the warning', () => warnings.length > 0)
    expect(warnings).toEqual([expect.stringMatching(/^refused a connection \(.*CERT/)])
  })

  test('a running server reads its files again, unless they are damaged', async (t) => {
    const own = authority()
    const store = await member(t, 'a', own('a'))
    const { address } = store.server
    const warnings: string[] = []
    store.server.on('warning', ({ text }) => warnings.push(text))
    writeFileSync(own('a/tls.crt'), 'damaged')
    await waitFor('the warning', async () => {
      await client(t, address, own('app')).ready()
      return warnings.some((text) => text.includes('must contain a certificate'))
    })
    cpSync(theirs('a'), own('a'), { recursive: true })
    await client(t, address, theirs('app')).put('key', 1)
  })
})

describe('a listener', () => {
  /** Starts a listener of the server a, which records what it admits and then closes it. */
  async function open(openFilesMax = 1024) {
    const admitted: string[] = []
    const tls = credentialsOf(ours('a'), 'a')
    const listener = new TcpListener({ tls, openFilesMax: () => openFilesMax })
    await listener.start(host, 0, {
      client: (connection) => {
        admitted.push('client')
        return { frame: () => connection.close(), closed: () => {} }
      },
      server: (_, { from }) => {
        admitted.push(from.serverId)
        return { code: 'STOPPING', text: 'admitted' }
      },
    })
    onTestFinished(() => listener.stop())
    return { admitted, port: listener.port, address: `${host}:${listener.port}` }
  }

  /** Sends a hello. Resolves with the reason for the end of the connection. */
  function greet(address: string, tls: string, serverId: string, to: string): Promise<unknown> {
    const identity = { clusterId: '', incarnation: 0, standing: 'member', boot: noBoot } as const
    const from = { ...identity, serverId, committedConfigurationIndex: 0, isCurrentMember: true }
    const hello: Hello = { kind: 'hello', lane: 'normal', from, address, to, toIncarnation: 0 }
    const dialer = new TcpDialer({ tls: credentialsOf(tls), limits: { connectTimeoutMs: 60_000 } })
    return new Promise((resolve) => {
      dialer.connectToServer(address, hello, {
        answered: (answer) => resolve(answer?.kind === 'refusal' && answer.text),
        frame: () => {},
        closed: (problem) => resolve(problem?.message),
      })
    })
  }

  const frame = Buffer.of(0, 0, 0, 1, 7)

  test('admits only connections with a certificate of its authority', async () => {
    const { admitted, port } = await open()
    const send = (keys: object) => {
      return closed(connectTls({ host, port, ...keys, rejectUnauthorized: false }).end(frame))
    }
    await closed(connect(port, host).end(frame))
    await send({})
    await send(keysOf(theirs('app')))
    await send({ ...keysOf(ours('app')), minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' })
    expect(admitted).toEqual([])
    await send(keysOf(ours('app')))
    expect(admitted).toEqual(['client'])
  })

  test('admits a member only under the name in its certificate', async () => {
    const { admitted, address } = await open()
    expect(await greet(address, ours('app'), 'app', 'a')).toContain('is for a client')
    expect(await greet(address, ours('c'), 'b', 'a')).toContain('for the server "c", not for "b"')
    expect(await greet(address, ours('b'), 'b', 'c')).toContain('for the server "a", not for "c"')
    expect(await greet(address, ours('b'), 'b', 'a')).toBe('admitted')
    expect(admitted).toEqual(['b'])
  })

  test.each([
    ['of a client', ours('app')],
    ['of another authority', theirs('a')],
  ])('with a certificate %s receives nothing', async (_, path) => {
    const received: Buffer[] = []
    const impostor = createTlsServer({ ...keysOf(path), requestCert: false }, (socket) => {
      socket.on('error', () => {}).on('data', (bytes) => received.push(bytes) && socket.end())
    })
    expect(await greet(await listen(impostor), ours('b'), 'b', 'a')).toContain('cannot connect')
    expect(received).toEqual([])
  })

  test('closes the oldest of too many handshakes, and still admits members', async () => {
    const { address, port } = await open(64)
    const silent = Array.from({ length: 30 }, () => connect(port, host))
    await Promise.all(silent.map(closed).slice(0, 27))
    expect(await greet(address, ours('b'), 'b', 'a')).toBe('admitted')
    expect(silent.at(-1)?.destroyed).toBe(false)
  })
})

describe('the files of a server', () => {
  test('cause a warning before the certificate expires', async (t) => {
    const own = authority()
    writeCertificates(own('.'), [{ name: 'a', host }], 0.1)
    const warnings: string[] = []
    const { server } = await member(t, 'a', own('a'))
    server.on('warning', ({ text }) => warnings.push(text))
    await waitFor('the warning', () =>
      warnings.some((text) => text.includes('is valid only until')),
    )
  })

  test('cause that warning once a day, until they are renewed', () => {
    const own = authority()
    const renew = () => writeCertificates(own('.'), [{ name: 'a', host }], 365)
    renew()
    vi.useFakeTimers({ toFake: ['Date', 'performance', 'setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const warn = vi.fn()
    Object.assign(new Credentials(tlsFilesIn(own('a')), 'a'), { warn }).watchExpiry()
    const countAfter = (days: number): number => {
      vi.setSystemTime(Date.now() + days * 86_400_000)
      vi.advanceTimersByTime(180_000)
      return warn.mock.calls.length
    }
    expect([334, 2, 0.5, 0.5].map(countAfter)).toEqual([0, 1, 1, 2])
    renew()
    expect(countAfter(2)).toBe(2)
  })

  test('are checked at its start', async (t) => {
    const own = authority()
    await expect(member(t, 'a', own('none'))).rejects.toThrow(/cannot read .*ca.crt \(ENOENT\)/)
    await expect(member(t, 'a', own('b'))).rejects.toThrow('is for the server "b", not for "a"')
    await expect(member(t, 'app', own('app'))).rejects.toThrow('is for a client')
    await expect(member(t, 'a', '')).rejects.toMatchObject({ option: 'tls' })
    cpSync(theirs('b/ca.crt'), own('b/ca.crt'))
    await expect(member(t, 'b', own('b'))).rejects.toThrow('must be of an authority in')
    cpSync(own('b/tls.key'), own('a/tls.key'))
    await expect(member(t, 'a', own('a'))).rejects.toThrow('must be the key of')
    const { privateKey } = generateKeyPairSync('ed448')
    writeFileSync(own('a/tls.key'), privateKey.export({ type: 'pkcs8', format: 'pem' }))
    await expect(member(t, 'a', own('a'))).rejects.toThrow('must be the key of')
    writeCertificates(own('.'), [{ name: 'c', host }], -0.5)
    await expect(member(t, 'c', own('c'))).rejects.toThrow('expired on')
  })
})

test('a key in the wrong form, and a reversed chain, are reported as such', () => {
  const files = tlsFilesIn(authority()('a'))
  const key = createPrivateKey(readFileSync(files.keyFile))
  const load = () => new Credentials(files, 'a')
  const cipher = { format: 'pem', cipher: 'aes-256-cbc', passphrase: 'hello' } as const
  for (const type of ['pkcs8', 'sec1'] as const) {
    writeFileSync(files.keyFile, key.export({ type, ...cipher }))
    expect(load).toThrow('is encrypted with a passphrase')
  }
  writeFileSync(files.keyFile, key.export({ type: 'pkcs8', format: 'der' }))
  expect(load).toThrow('must be in the format PEM, not DER')
  writeFileSync(files.keyFile, key.export({ type: 'sec1', format: 'pem' }))
  const chain = [files.certFile, files.caFile].map((path) => readFileSync(path, 'utf8'))
  writeFileSync(files.certFile, chain.join(''))
  expect(load).not.toThrow()
  writeFileSync(files.certFile, chain.toReversed().join(''))
  expect(load).toThrow('must begin with the certificate of')
})

describe('kontiki certs', () => {
  test('renews a certificate with the same key and authority, for any kind of host', () => {
    const own = authority()
    const read = (path: string) => new X509Certificate(readFileSync(own(path)))
    const before = read('a/tls.crt')
    const hosts = { a: '10.0.0.200', b: 'fd00::1:a', c: 'c.example.org' }
    const holders = Object.entries(hosts).map(([name, host]) => ({ name, host }))
    writeCertificates(own('.'), holders, 30 * 365)
    expect(read('a/tls.crt').publicKey.equals(before.publicKey)).toBe(true)
    expect(Date.parse(read('a/tls.crt').validTo)).toBeGreaterThan(Date.UTC(2050))
    expect(read('a/tls.crt').verify(read('app/ca.crt').publicKey)).toBe(true)
    expect(read('a/tls.crt').checkIP(hosts.a)).toBe(hosts.a)
    expect(read('b/tls.crt').checkIP(hosts.b)).toBe(hosts.b)
    expect(read('c/tls.crt').checkHost(hosts.c)).toBe(hosts.c)
    expect(statSync(own('a/tls.key')).mode & 0o077).toBe(0)
  })

  test('refuses the name root for a server, but not for a client', () => {
    const directory = authority()('.')
    const server = { name: 'root', host: 'localhost' }
    expect(() => writeCertificates(directory, [server], 1)).toThrow('would act as the user root')
    expect(writeCertificates(directory, [{ name: 'root' }], 1)[0]).toContain('the client root')
  })

  test('refuses a name that is taken, and a directory without its authority', () => {
    const own = authority()
    const add = (name: string) => () => writeCertificates(own('.'), [{ name }], 1)
    expect(add('a')).toThrow('the name a is taken')
    expect(add('authority')).toThrow('is taken')
    rmSync(own('authority/ca.key'))
    expect(add('new')).toThrow('ca.key is missing')
  })
})
