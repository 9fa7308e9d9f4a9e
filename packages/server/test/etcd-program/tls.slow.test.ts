/** The flags of `kontiki-etcd` for TLS: which clients and peers a server accepts. */
import { execFileSync, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { createServer } from 'node:tls'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { credentialsOf, type TlsSetting } from 'kontiki/internal/api/settings/index.js'
import {
  type Credentials,
  TcpDialer,
  TcpListener,
} from 'kontiki/internal/cluster/transport/index.js'
import { afterAll, expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { writeCertificates } from '../../src/certificates/authority.ts'
import { flagsFrom } from '../../src/etcd-program/flags.ts'
import { settingsFrom } from '../../src/etcd-program/settings.ts'

const program = fileURLToPath(new URL('../../../../bin/etcd.js', import.meta.url))
const host = '127.0.0.1'
const cwd = mkdtempSync(join(tmpdir(), 'etcd-tls-'))
afterAll(() => rmSync(cwd, { recursive: true }))

for (const authority of ['ours', 'theirs']) {
  const holders = ['one', 'two', 'three'].map((name) => ({ name, host: `${name}.example` }))
  writeCertificates(join(cwd, authority), holders, 30)
}

function filesOf(prefix: string, folder: string, trusted = 'ours'): string[] {
  const path = join(cwd, folder)
  const ca = `--${prefix}trusted-ca-file=${join(cwd, trusted)}/authority/ca.crt`
  return [`--${prefix}cert-file=${path}/tls.crt`, `--${prefix}key-file=${path}/tls.key`, ca]
}

const keysOf = (folder: string) => credentialsOf(join(cwd, folder))?.serverOptions ?? {}

async function start(peerUrl: string, ...flags: string[]): Promise<Program> {
  const urls = ['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl]
  const data = `--data-dir=${mkdtempSync(join(cwd, 'data-'))}`
  const run = new Program([process.execPath, program, data, ...urls, ...flags], { cwd })
  onTestFinished(async () => void (await run.kill()))
  await run.says(/ready to serve client requests/)
  return run
}

/** Returns the response; null if the connection was refused. */
function post(options: object, path = 'maintenance/status', body = {}): Promise<string | null> {
  const usual = { host, method: 'POST', agent: false, rejectUnauthorized: false }
  return new Promise((resolve) => {
    request({ ...options, ...usual, path: `/v3/${path}` }, (response) => resolve(text(response)))
      .on('error', () => resolve(null))
      .end(JSON.stringify(body))
  })
}

/** Returns a list without a signature, which is out of date and revokes one certificate. */
function revoking(folder: string): Buffer {
  const der = (tag: number, ...parts: Buffer[]): Buffer => {
    return Buffer.concat([Buffer.of(tag, 0x81, Buffer.concat(parts).length), ...parts])
  }
  const { serialNumber } = new X509Certificate(readFileSync(join(cwd, folder, 'tls.crt')))
  const time = der(0x17, Buffer.from('200101000000Z'))
  const entry = der(0x30, der(2, Buffer.from(serialNumber, 'hex')), time)
  return der(0x30, der(0x30, der(0x30), der(0x30), time, time, der(0x30, entry)))
}

test('a client needs a trusted certificate that is allowed and not revoked', async () => {
  const [peerPort, port, plainPort] = await freePorts(3)
  const list = join(cwd, 'revoked.crl')
  writeFileSync(list, revoking('ours/two'))
  await start(
    `http://${host}:${peerPort}`,
    `--listen-client-urls=https://localhost:${port},unixs://s,http://localhost:${plainPort}`,
    ...filesOf('', 'theirs/one'),
    `--client-crl-file=${list}`,
    '--client-cert-allowed-hostname=one.example,two.example',
    '--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256',
  )
  const accepts = async (folder: string, more = {}) => {
    return (await post({ port, ...keysOf(folder), ...more })) !== null
  }
  const accepted = () => Promise.all(['one', 'two', 'three'].map((one) => accepts(`ours/${one}`)))
  expect(await accepted()).toEqual([true, false, false])
  expect(await accepts('theirs/one')).toBe(false)
  expect(await post({ port })).toBeNull()
  expect(await accepts('ours/one', { socketPath: join(cwd, 's') })).toBe(true)
  expect((await fetch(`http://${host}:${plainPort}/version`)).ok).toBe(true)

  const old = { minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' }
  expect(await accepts('ours/one', { ...old, ciphers: 'CHACHA20' })).toBe(true)
  expect(await accepts('ours/one', { ...old, ciphers: 'AES' })).toBe(false)

  const base64 = revoking('ours/one').toString('base64')
  writeFileSync(list, `-----BEGIN X509 CRL-----\n${base64}\n-----END X509 CRL-----\n`)
  expect(await accepted()).toEqual([false, true, false])
  writeFileSync(list, 'damaged')
  expect(await accepted()).toEqual([false, false, false])
})

test.each([
  [true, 'users'],
  [false, 'user name is empty'],
])('with --client-cert-auth=%s, a certificate of a user gets: %s', async (isOn, answer) => {
  const [peerPort, port] = await freePorts(2)
  const flags = [`--listen-client-urls=https://${host}:${port}`, ...filesOf('', 'ours/one')]
  await start(`http://${host}:${peerPort}`, ...flags, `--client-cert-auth=${isOn}`)
  const client = { port, ...keysOf('ours/two') }
  for (const name of ['root', 'two']) {
    await post(client, 'auth/user/add', { name, options: { no_password: true } })
    await post(client, 'auth/user/grant', { user: name, role: 'root' })
  }
  await post(client, 'auth/enable')
  expect(await post(client, 'auth/user/list')).toContain(answer)
})

test('a client of another authority leaves a line in the log', async () => {
  const [peerPort, port] = await freePorts(2)
  const flags = [`--listen-client-urls=https://${host}:${port}`, ...filesOf('', 'ours/one')]
  const run = await start(`http://${host}:${peerPort}`, ...flags)
  expect(await post({ port, ...keysOf('theirs/one') })).toBeNull()
  await run.says(/warn .*refused a connection \(.*CERT.*a certificate of a trusted authority/)
})

test.each([
  ['one certificate', filesOf('peer-', 'ours/one')],
  ['automatic certificates', ['--peer-auto-tls']],
])('a member is added to peers with %s', async (_, flags) => {
  const ports = await freePorts(4)
  const [clientsA, clientsB, a = '', b = ''] = ports.map((port) => `https://${host}:${port}`)
  await start(a, '--name=a', ...flags, '--auto-tls', `--listen-client-urls=${clientsA}`)
  expect(await post({ port: ports[0] }, 'cluster/member/add', { peerURLs: [b] })).toContain(b)
  const joining = [`--initial-cluster=a=${a},b=${b}`, '--initial-cluster-state=existing']
  await start(b, '--name=b', ...flags, '--auto-tls', `--listen-client-urls=${clientsB}`, ...joining)
  await waitFor('a write through the new member', async () => {
    return (
      (await post({ port: ports[1] }, 'kv/put', { key: 'YQ==' }))?.includes('revision') === true
    )
  })
})

function tlsOf(flags: string[]): TlsSetting | undefined {
  return settingsFrom(flagsFrom(['--listen-peer-urls=https://a:1', ...flags], {})).tls
}

test('peers check the certificates of each other', async () => {
  const own = tlsOf([...filesOf('peer-', 'ours/one'), '--peer-cert-allowed-cn=two'])
  const listener = new TcpListener({ tls: credentialsOf(own) })
  await listener.start('0.0.0.0', 0, {
    client: (connection) => ({ frame: () => connection.close(), closed: () => {} }),
    server: null,
  })
  onTestFinished(() => listener.stop())
  const send = (flags: string[], to = host) => {
    const limits = { connectTimeoutMs: 10_000 }
    const dialer = new TcpDialer({ tls: credentialsOf(tlsOf(flags)), limits })
    return new Promise((closed) => {
      const events = { opened: () => {}, frame: () => {}, closed }
      dialer.connect(`${to}:${listener.port}`, events).send(Uint8Array.of(7))
    })
  }
  await send(['--peer-auto-tls'])
  await send(filesOf('peer-', 'theirs/two'))
  await send(filesOf('peer-', 'ours/three'))
  await send(filesOf('peer-', 'ours/two', 'theirs'))
  await send(filesOf('peer-', 'ours/two'), '127.0.0.2')
  expect(listener.counters.clients).toBe(0)
  await send(filesOf('peer-', 'ours/two'))
  expect(listener.counters.clients).toBe(1)
})

/** Connects one peer to another. Returns the warning of either, or else the name that was sent. */
async function dial(from: string[], to: string[], name = host): Promise<string> {
  const [dialling, accepting] = [from, to].map((flags) => credentialsOf(tlsOf(flags))) as [
    Credentials,
    Credentials,
  ]
  const server = createServer(accepting.serverOptions).listen(0, host)
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return new Promise((resolve) => {
    dialling.warn = resolve
    accepting.warn = resolve
    server.on('tlsClientError', accepting.handshakeFailed.bind(accepting))
    server.on('secureConnection', async (socket) => {
      socket.on('error', () => {})
      if (!accepting.admits(socket) || (await accepting.admitsSource(socket)) === false) return
      socket.on('data', () => resolve(`accepted as ${socket.servername}`))
    })
    const socket = dialling.connect(name, (server.address() as AddressInfo).port, '')
    onTestFinished(() => void socket.destroy())
    socket.write('a')
  })
}

test('a peer is dialled by its name, and needs an allowed certificate', async () => {
  const [one, two] = [filesOf('peer-', 'ours/one'), filesOf('peer-', 'ours/two')]
  expect(await dial(one, two, 'localhost')).toBe('accepted as localhost')
  expect(await dial([...one, '--peer-cert-allowed-cn=two'], two)).toBe('accepted as false')
  expect(await dial([...one, '--peer-cert-allowed-cn=one'], two)).toMatch(
    /^cannot connect to .* has no name of --peer-cert-allowed-cn/,
  )
  expect(await dial(one, filesOf('peer-', 'theirs/two'))).toMatch(/^cannot connect to .*certif/)
})

test('a peer can dial with another certificate', async () => {
  const [from, other] = [filesOf('peer-', 'ours/one'), filesOf('peer-client-', 'ours/three')]
  const to = [...filesOf('peer-', 'ours/two'), '--peer-cert-allowed-cn=three']
  expect(await dial(from, to)).toContain('has no name of --peer-cert-allowed-cn')
  expect(await dial([...from, ...other.slice(0, 2)], to)).toMatch(/^accepted/)
})

const hasOpenssl = spawnSync('openssl', ['version']).status === 0

/** Writes a certificate for an IP address, or without one an authority. Returns its flags. */
function issue(name: string, issuer: string | null, address?: string): string[] {
  mkdirSync(join(cwd, name))
  const words = `req -config /dev/null -x509 -nodes -subj /CN=${name} -days 1
    -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout ${name}/tls.key -out ${name}/tls.crt
    -addext ${address ? `subjectAltName=IP:${address}` : 'basicConstraints=critical,CA:TRUE'}
    ${issuer ? `-CA ${issuer}/tls.crt -CAkey ${issuer}/tls.key` : ''}`
  execFileSync('openssl', words.trim().split(/\s+/), { cwd, stdio: 'pipe' })
  return filesOf('peer-', name).slice(0, 2)
}

test("an intermediate authority is trusted, also as the system's", async ({ skip }) => {
  skip(!hasOpenssl, 'openssl is not installed')
  issue('root', null)
  for (const name of ['issuing', 'sibling']) issue(name, 'root')
  const [own, ofSibling] = [issue('own', 'issuing', host), issue('other', 'sibling', host)]
  const path = join(cwd, 'issuing/tls.crt')
  const trusting = [...own, `--peer-trusted-ca-file=${path}`]
  expect(await dial(trusting, trusting)).toMatch(/^accepted/)
  expect(await dial(trusting, ofSibling)).toMatch(/^cannot connect/)
  expect(await dial([...trusting, ...ofSibling], trusting)).toMatch(/^refused/)

  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('SSL_CERT_FILE', path)
  expect(await dial(own, own)).toMatch(/^accepted/)
  expect(await dial(own, ofSibling)).toMatch(/^cannot connect/)
})

test('the address of a peer is compared with its certificate', async ({ skip }) => {
  skip(!hasOpenssl, 'openssl is not installed')
  issue('issuer', null)
  const ca = `--peer-trusted-ca-file=${join(cwd, 'issuer/tls.crt')}`
  const near = [...issue('near', 'issuer', host), ca]
  const far = [...issue('far', 'issuer', '127.0.0.9'), ca]
  expect(await dial(near, near)).toMatch(/^accepted/)
  expect(await dial(far, near)).toContain('from 127.0.0.1: it is not for the address')
  expect(await dial(far, [...near, '--peer-skip-client-san-verification'])).toMatch(/^accepted/)
  // Other systems have only one address on loopback.
  if (process.platform !== 'linux') return
  const bound = [...far, '--feature-gates=SetMemberLocalAddr=true']
  const advertised = '--initial-advertise-peer-urls=https://127.0.0.9:1'
  expect(await dial([...bound, advertised], near)).toMatch(/^accepted/)
})
