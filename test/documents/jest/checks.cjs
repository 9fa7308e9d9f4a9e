// The tests of a user's project. Jest and Vitest both run them, each with its own functions.
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const useFeatures = require('./features.cjs')

// Jest's jsdom lacks these. Their results come from another context than the test's own values.
const { structuredClone, Response, fetch } = require('node:vm').runInThisContext('globalThis')

module.exports = ({ describe, test, expect, beforeEach, afterEach }, runner, kontiki, testing) => {
  const { CommandRefused, defineMachine, KontikiError, openStore } = kontiki
  const seats = defineMachine({
    version: 1,
    state: () => ({ owners: new Map(), notes: [] }),
    commands: {
      take({ owners }, { seat, name }) {
        if (owners.has(seat)) throw new CommandRefused('taken', { reason: { seat } })
        return structuredClone(owners.set(seat, name))
      },
      note: ({ notes }, note) => notes.push(structuredClone(note), structuredClone(new Date(7))),
    },
  })

  async function useSeats({ commands }) {
    const owners = await commands.take(structuredClone({ seat: '12A', name: 'Ada' }))
    expect(owners).toStrictEqual(new Map([['12A', 'Ada']]))
    expect(await commands.note({ text: 'aisle' })).toBe(2)
    const error = await commands.take({ seat: '12A', name: 'Bob' }).catch((error) => error)
    expect(error).toBeInstanceOf(KontikiError)
    expect(error.reason).toStrictEqual({ seat: '12A' })
  }

  describe.each(['real', 'fake'])('with %s timers', (timers) => {
    let dataDir
    beforeEach(() => {
      dataDir = mkdtempSync(join(tmpdir(), 'kontiki-runner-'))
      if (timers === 'fake') runner.useFakeTimers()
    })
    afterEach(() => {
      runner.useRealTimers()
      rmSync(dataDir, { recursive: true })
    })

    test('a simulated cluster runs a store with a state machine', async () => {
      const cluster = testing.openCluster(3, { store: true, machines: { seats }, faults: true })
      await useSeats(cluster.connect('ada').machines.seats)
      await cluster.settle()
      await cluster.close()
    })

    test('a real store keeps its data, and holds a lock', async () => {
      const settings = { dataDir, machines: { seats }, timeoutMs: 60_000 }
      const store = await openStore(settings)
      await store.put('config', await new Response('{"prices":[7]}').json())
      await useSeats(store.machines.seats)
      expect(await store.lock('job', () => 'done')).toBe('done')
      await store.close()
      const again = await openStore(settings)
      expect((await again.get('config')).value).toStrictEqual({ prices: [7] })
      await again.close()
    })

    test('a member runs in a thread', async () => {
      const store = await openStore({ dataDir, thread: true, timeoutMs: 60_000 })
      await store.put('key', 1)
      expect((await store.get('key')).value).toBe(1)
      await store.close()
    })

    test('each feature works', () => useFeatures(kontiki, dataDir), 120_000)

    test("etcd's gateway answers", async () => {
      const etcd = await testing.startEtcd()
      const post = (path, body) => fetch(`${etcd.url}/v3/kv/${path}`, { method: 'POST', body })
      await post('put', '{"key":"YQ==","value":"Yg=="}')
      expect((await (await post('range', '{"key":"YQ=="}')).json()).kvs[0].value).toBe('Yg==')
      await etcd.close()
    })

    test('a call to a cluster that is down ends at its timeout', async () => {
      const store = kontiki.connectStore({ servers: process.env.UNUSED_ADDRESS })
      await expect(store.put('key', 1, { timeoutMs: 50 })).rejects.toMatchObject({
        code: 'TIMEOUT',
      })
      await store.close()
    })
  })
}
