/** Mistakes with `secret` and `tls`, and the process warnings about certificates. */
import { generateKeyPairSync } from 'node:crypto'
import { inspect } from 'node:util'
import { expect, onTestFinished, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { PortableEmitter } from '../../src/api/calls/index.ts'
import { parseSettings } from '../../src/api/settings/index.ts'
import { connectStore, openStore } from '../../src/index.ts'

const secret = '7c1e9a40d35fb8620e4ac7915d3b08f6'
const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' } as const

test('a secret or tls that is not an own property is refused where it would be lost', () => {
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
  for (const [opener, settings, option] of [
    ['openStore', new Settings(), 'secret'],
    ['connectStore', Object.create({ tls: 'certs/app' }), 'tls'],
    ['openServer', Object.create({ secret, machine: {} }), 'secret'],
    ['openAdmin', Object.defineProperty({}, 'secret', { value: secret }), 'secret'],
  ] as const) {
    expect(() => parseSettings(opener, settings)).toThrow(`${option} must be a plain property`)
  }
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
