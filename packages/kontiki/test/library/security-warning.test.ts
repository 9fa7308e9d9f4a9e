/** The warnings about an open port, a guessable secret and ignored credentials. */
import { generateKeyPairSync } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { inspect } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { PortableEmitter } from '../../src/calls/index.ts'
import { connectStore, openStore, type StoreSettings } from '../../src/index.ts'
import { parseSettings } from '../../src/settings/index.ts'

const secret = '7c1e9a40d35fb8620e4ac7915d3b08f6'
const comment = '# rotated by the on-call team in March'
const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' } as const

/** Starts a member, and returns its status and its warnings about security. */
async function start(settings: Partial<StoreSettings>) {
  const printed = collectWarnings()
  await using store = await openStore({ ...place, ...settings })
  await nextTurn()
  const warnings = printed.filter((text) => text.includes('full access'))
  return { warnings, status: store.server.status() }
}

test('a port that other hosts can reach without credentials causes a warning', async () => {
  for (const unset of [{}, { secret: undefined }, { tls: undefined }, { insecure: false }]) {
    const { warnings, status } = await start({ listen: '0.0.0.0:0', ...unset })
    expect(warnings).toEqual([expect.stringMatching(/port [1-9]\d+ .*secret nor tls.*insecure/)])
    expect(status.securityWarning).toBe('OPEN_PORT')
  }
})

test('loopback, a random secret and insecure cause no warning', async () => {
  for (const settings of [
    {},
    { listen: 'localhost:0' },
    { listen: '0.0.0.0:0', secret },
    { listen: '0.0.0.0:0', insecure: true },
  ]) {
    const { warnings, status } = await start(settings)
    expect(warnings).toEqual([])
    expect(status).not.toHaveProperty('securityWarning')
  }
})

test('the warning locates a weak secret, and the status reveals nothing about it', async () => {
  const { warnings, status } = await start({ secret: `${secret}\n${comment}\n`, insecure: true })
  expect(warnings).toEqual([expect.stringMatching(/^the second .* like a comment.*openssl rand/)])
  expect(warnings.join()).not.toMatch(/on-call|7c1e9a/)
  expect(status.securityWarning).toBe('WEAK_SECRET')
  expect(JSON.stringify(status)).not.toMatch(/on-call|7c1e9a40|comment|the second/)
})

test('a secret or tls that is not an own property causes a warning where it is ignored', () => {
  const warnings = collectWarnings()
  class Settings {
    readonly #secret = secret
    get secret(): string {
      return this.#secret
    }
  }
  class StrictSettings {
    get tls(): string {
      throw new Error('tls is not set')
    }
  }
  parseSettings('openStore', new StrictSettings())
  parseSettings('openStore', Object.create({ tls: undefined }))
  expect(parseSettings('openClient', Object.create({ secret })).secret).toBe(secret)
  expect(warnings).toEqual([])
  parseSettings('openStore', new Settings())
  parseSettings('connectStore', Object.create({ tls: 'certs/app' }))
  parseSettings('openServer', Object.create({ secret, machine: {} }))
  parseSettings('openAdmin', Object.defineProperty({}, 'secret', { value: secret }))
  expect(warnings.map((text) => text.split(',')[0])).toEqual([
    'openStore ignores the setting secret',
    'connectStore ignores the setting tls',
    'openServer ignores the setting secret',
    'openAdmin ignores the setting secret',
  ])
})

test('a key or a secret in place of a path stays out of the error', async () => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const pem = String(privateKey.export({ type: 'pkcs8', format: 'pem' }))
  const readable = import.meta.filename
  for (const text of [pem, btoa(pem), secret, '/q7Zk/R2mW9xT4bVn1Lp//Hc8YdK3sFg']) {
    for (const tls of [text, { caFile: readable, certFile: readable, keyFile: text }]) {
      const error = inspect(await openStore({ ...place, tls }).catch((error) => error))
      expect(error).toContain('must be a path')
      for (const part of text.match(/\w{10}/g) ?? []) expect(error).not.toContain(part)
    }
  }
  const tls = 'deployment/certificates/shop-in-production'
  expect(() => connectStore({ servers: '127.0.0.1:1', tls })).toThrow('shop-in-production')
})

class Emitter extends PortableEmitter {
  warn(code: string, text: string): void {
    this.emit('warning', { code, text })
  }
}

test('a refused connection does not hide the process warning about an expiry', () => {
  const warnings = collectWarnings()
  const emitter = new Emitter()
  const refusal = 'refused a connection from 127.0.0.1: it has another secret'
  const expiries = ['tls.crt', 'ca.crt'].map((path) => `the certificate ${path} expires`)
  for (const text of [refusal, refusal, ...expiries, refusal]) emitter.warn('CERTIFICATE', text)
  expect(warnings).toEqual([refusal, ...expiries])
})

test('a problem that returns after an hour is printed again', () => {
  vi.useFakeTimers({ toFake: ['Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const warnings = collectWarnings()
  const emitter = new Emitter()
  for (const minute of [0, 59, 60, 61]) {
    vi.setSystemTime(minute * 60_000)
    emitter.warn('DISK_FULL', `minute ${minute}`)
  }
  expect(warnings).toEqual(['minute 0', 'minute 60'])
})
