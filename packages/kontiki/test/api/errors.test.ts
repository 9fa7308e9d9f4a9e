/** What programs can rely on in all errors and warnings, and in options that are undefined. */

import { getEventListeners } from 'node:events'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { replicaOptions } from '../../src/api/calls/index.ts'
import { serverPlan } from '../../src/api/open-server/options.ts'
import { ServerEmitter } from '../../src/api/runtime/server-events.ts'
import { parseSettings } from '../../src/api/settings/index.ts'
import * as kontiki from '../../src/index.ts'

const { KontikiError, OptionError, StoreError, openAdmin, openClient, openServer } = kontiki

const otherCopy = (await import(new URL('../../dist/index.js', import.meta.url).href)) as never

const errorClasses = Object.entries(kontiki).filter(([, value]) => {
  return typeof value === 'function' && value.prototype instanceof Error
}) as [string, typeof KontikiError][]

test('each exported class of errors is a KontikiError, with a brand of its own', () => {
  expect(errorClasses.length).toBeGreaterThan(14)
  for (const [name, type] of errorClasses) {
    expect(type === KontikiError || type.prototype instanceof KontikiError, name).toBe(true)
    expect(type.brand).toBe(`kontiki.${name}`)
  }
})

test('instanceof gives the same answers for the errors of another copy of the package', () => {
  for (const [name, type] of errorClasses) {
    const foreignType: typeof KontikiError = otherCopy[name]
    expect(foreignType).not.toBe(type)
    const [own, foreign] = [type, foreignType].map(({ prototype }) => Object.create(prototype))
    for (const [base, baseType] of errorClasses) {
      expect(foreign instanceof baseType, `${name}, ${base}`).toBe(own instanceof baseType)
    }
  }
  const { PermanentError } = otherCopy as typeof kontiki
  expect(new (class extends PermanentError {})('a') instanceof kontiki.PermanentError).toBe(true)
  expect(new StoreError('noSpace')).not.toBeInstanceOf(OptionError)
  for (const other of [new Error('a'), null, 'a', Object.create(null)]) {
    expect(other instanceof KontikiError).toBe(false)
  }
})

test('a subclass of a program matches only its own errors', () => {
  class SoldOut extends kontiki.CommandRefused {}
  expect(new SoldOut('a') instanceof otherCopy['CommandRefused' as never]).toBe(true)
  expect(new kontiki.CommandRefused('a') instanceof SoldOut).toBe(false)
})

test('the stack of a failed operation has the function that awaits it', async () => {
  const client = openClient({ servers: `127.0.0.1:${(await freePorts(1))[0]}`, timeoutMs: 20 })
  onTestFinished(() => client.close())
  const { signal } = new AbortController()
  for (const call of [() => client.propose(1), () => client.query(1, { signal })]) {
    async function handlerOfTheProgram() {
      await call()
    }
    const error = await handlerOfTheProgram().catch((error) => error)
    expect(error).toMatchObject({ name: 'KontikiError', code: 'TIMEOUT', outcome: 'notApplied' })
    expect(error.stack).toContain('handlerOfTheProgram')
  }
})

test('an option that is undefined has its default', () => {
  const settings = { storage: 'memory', stateMachine: new Counter() } as const
  const plan = serverPlan(settings)
  for (const group of ['raft', 'client', 'snapshots', 'service'] as const) {
    const names = [...Object.keys(plan[group]), ...(group === 'service' ? ['followerReads'] : [])]
    const unset = Object.fromEntries(names.map((name) => [name, undefined]))
    expect(
      serverPlan(parseSettings('openServer', { ...settings, [group]: unset }))[group],
    ).toStrictEqual(plan[group])
  }
  expect(replicaOptions({ raft: { preVote: undefined as never } }).raft.preVote).toBe(true)
})

test('closed servers and clients leave no listener on their signal', async () => {
  const { signal } = new AbortController()
  const opened = [
    await openServer({ storage: 'memory', stateMachine: new Counter(), signal }),
    await kontiki.openStore({ storage: 'memory', signal }),
    kontiki.connectStore({ servers: '127.0.0.1:1', signal }),
    openClient({ servers: '127.0.0.1:1', signal }),
    openAdmin({ servers: '127.0.0.1:1', signal }),
  ]
  expect(getEventListeners(signal, 'abort')).not.toEqual([])
  for (const one of opened) await one.close()
  expect(getEventListeners(signal, 'abort')).toEqual([])
})

test('without a listener, the first serious warning of each code warns the process', () => {
  const warnings = collectWarnings()
  const server = new (class extends ServerEmitter {
    warn = (code: string, text: string) => this.emit('warning', { code, text })
  })()
  server.warn('WAITING', 'minor')
  server.warn('SNAPSHOT_FAILED', 'first \u001b[2J')
  server.warn('SNAPSHOT_FAILED', 'second')
  server.on('warning', () => {})
  server.warn('DISK_FULL', 'heard')
  expect(warnings).toEqual([expect.stringMatching(/^first \S+2J$/)])
  expect(warnings[0]).not.toContain('\u001b')
})

test('a server that waits long for a leader says what it waits for', async () => {
  const [a, b] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const stateMachine = new Counter()
  const server = await openServer({ id: 'a', servers: { a, b }, storage: 'memory', stateMachine })
  onTestFinished(() => server.close())
  const texts: string[] = []
  server.on('warning', ({ code, text }) => code === 'NO_LEADER' && texts.push(text))
  const now = performance.now.bind(performance)
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 10_000)
  onTestFinished(() => clock.mockRestore())
  await waitFor('the warning', () => texts.length > 0)
  expect(texts).toEqual([expect.stringMatching(/^server a has no leader, so all calls wait: .*b/)])
})
