/**
 * A store with a real server: keys, watches, leases, locks, elections, tasks. `openStore` and
 * `connectStore` do the same.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import {
  bytesCodec,
  connectStore,
  type MemberStore,
  openStore,
  type Store,
  type StoreChange,
  type StoreEntry,
  StoreError,
} from '../../src/index.ts'
import { encodeStoreRequest } from '../../src/store/machine/index.ts'

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = []
  for await (const item of items) found.push(item)
  return found
}

describe.each(['openStore', 'connectStore'])('%s:', (kind) => {
  let member: MemberStore
  let store: Store

  beforeAll(async () => {
    member = await openStore({ id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' })
    store = kind === 'openStore' ? member : connectStore({ servers: member.server.address })
    await store.ready()
  })

  afterAll(async () => {
    await store.close()
    await member.close()
  })

  describe('a store', () => {
    test('puts, gets and deletes, with the revisions of the keys', async () => {
      expect(await store.get('plain')).toBeNull()
      const { revision } = await store.put('plain', { a: 1 })
      await store.put('plain', 'zwölf')
      expect(await store.get('plain')).toEqual({
        key: 'plain',
        value: 'zwölf',
        version: 2,
        createRevision: revision,
        modRevision: revision + 1,
        leaseId: 0n,
      })
      expect(await store.delete('plain')).toEqual({ revision: revision + 2, deleted: 1 })
      expect(await store.delete('plain')).toEqual({ revision: revision + 2, deleted: 0 })
    })

    test('sends puts at the same time as one entry, and answers each by itself', async () => {
      const ended = await store.lease('10s')
      await ended.close()
      const { revision } = await store.put('batch/0', 0)
      const results = await Promise.allSettled([
        store.put('batch/1', 1),
        store.put('batch/2', 2, { lease: ended }),
        store.put('batch/1', 3),
        store.put('batch/3', 4, { signal: AbortSignal.abort() }),
      ])
      expect(results).toMatchObject([
        { value: { revision: revision + 1 } },
        { reason: { code: 'leaseNotFound' } },
        { value: { revision: revision + 2 } },
        { reason: { code: 'ABORTED', outcome: 'notApplied' } },
      ])
      const before = member.server.status().commitIndex
      await Promise.all(Array.from({ length: 1000 }, (_, at) => store.put('batch/many', at)))
      expect(await store.get('batch/many')).toMatchObject({ value: 999, version: 1000 })
      expect(member.server.status().commitIndex - before).toBeLessThan(20)
    })

    test('keeps the order of puts and other changes that do not wait for each other', async () => {
      const [, { deleted }] = await Promise.all([
        store.put('ordered', 1),
        store.delete('ordered'),
        store.put('ordered', 2),
      ])
      expect(deleted).toBe(1)
      expect(await store.get('ordered')).toMatchObject({ value: 2, version: 1 })
    })

    test('puts the bytes as they were at the call, whatever their length', async () => {
      const raw = store.typed('copied/', bytesCodec)
      const bytes = new Uint8Array(5000).fill(1)
      const lengths = [1, 5000, 4030, 1, 2000, 2000, 2000]
      const puts = lengths.map((length, at) => raw.put(`${at}`, bytes.subarray(0, length)))
      bytes.fill(2)
      await Promise.all(puts)
      const values = (await all(raw.entries({ prefix: '' }))).map(({ value }) => value)
      expect(values).toEqual(lengths.map((length) => new Uint8Array(length).fill(1)))
    })

    test('lists keys as of one revision, whatever changes meanwhile', async () => {
      for (const name of ['b', 'a', 'c']) await store.put(`list/${name}`, name)
      const found: StoreEntry<unknown>[] = []
      for await (const entry of store.entries({ prefix: 'list/' }, { pageSize: 1 })) {
        found.push(entry)
        await store.delete({ prefix: 'list/' })
      }
      expect(found.map(({ value }) => value)).toEqual(['a', 'b', 'c'])
      expect(await all(store.entries({ prefix: 'list/' }))).toEqual([])
    })

    test('lists keys whose values do not fit into one answer', async () => {
      const value = 'x'.repeat(500_000)
      const names = ['1', '2', '3', '4', '5', '6'].map((name) => `large/${name}`)
      await Promise.all(names.map((name) => store.put(name, value)))
      const found = await all(store.entries({ prefix: 'large/' }))
      expect(found.map(({ key }) => key)).toEqual(names)
      await store.delete({ prefix: 'large/' })
    })

    test('updates a value that several clients change', async () => {
      const increment = () => store.update('count', (count = 0) => (count as number) + 1)
      const counts = await Promise.all(Array.from({ length: 10 }, increment))
      expect(counts.sort((a, b) => Number(a) - Number(b))).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
    })

    test('carries out a transaction if its conditions hold', async () => {
      const take = (name: string) => {
        return store.transaction({
          if: [{ key: 'seat/12A', version: 0 }],
          do: [
            { put: 'seat/12A', value: name },
            { put: `passenger/${name}`, value: '12A' },
          ],
          else: [{ get: 'seat/12A' }, { get: 'seat/12B' }],
        })
      }
      expect(await take('Ada')).toMatchObject({ succeeded: true, entries: [] })
      expect(await take('Bob')).toMatchObject({
        succeeded: false,
        entries: [{ value: 'Ada' }, null],
      })
      const both = await all(store.entries({ prefix: 'passenger/' }))
      expect(both.map(({ key }) => key)).toEqual(['passenger/Ada'])
      const leave = { if: [{ key: 'seat/12A', value: 'Ada' }], do: [{ delete: 'seat/12A' }] }
      expect(await store.transaction(leave)).toMatchObject({ succeeded: true })
      expect(await store.get('seat/12A')).toBeNull()
    })

    test.each([
      [{ success: [{ put: 'typo', value: 1 }] }, 'which are if, do, else'],
      [{ if: [{ key: 'typo', createRevision: 0 }] }, 'createRevision is no option'],
      [{ if: [{ key: 'typo', version: 0, value: 1 }] }, 'one of version, modRevision, value'],
      [{ do: [{ put: 'typo', values: 1 }] }, 'values is no option'],
    ])('refuses the transaction %j, instead of ignoring a part', async (transaction, problem) => {
      await expect(store.transaction(transaction as never)).rejects.toThrow(problem)
    })

    test('deletes its history after some time', async () => {
      const settings = { id: 'b', servers: { b: '127.0.0.1:0' }, storage: 'memory' } as const
      const brief = await openStore({ ...settings, historyMs: 100 })
      const { address } = brief.server
      const reader = kind === 'openStore' ? brief : connectStore({ servers: address })
      const { revision } = await brief.put('a', 1)
      await waitFor('the history to be deleted', async () => {
        await brief.put('a', 1)
        try {
          for await (const _ of reader.watch('a', { fromRevision: revision })) return false
        } catch (error) {
          return (error as StoreError).code === 'compacted'
        }
        return false
      })
      expect(await reader.get('a')).toMatchObject({ value: 1 })
      await reader.close()
      await brief.close()
    })

    test('refuses invalid keys before anything is sent', async () => {
      await expect(store.put('', 1)).rejects.toMatchObject({ code: 'keyEmpty' })
      await expect(store.put('\ud800', 1)).rejects.toThrow('well-formed')
    })
  })

  describe('typed values', () => {
    test('belong to the keys with a prefix, which their names do not contain', async () => {
      const users = store.typed<{ name: string }>('users/')
      const changes = users.watch({ prefix: '' })
      await users.put('ada', { name: 'Ada' })
      await store.put('usernames', 0)
      expect(await store.get('users/ada')).toMatchObject({ value: { name: 'Ada' } })
      expect(await all(users.entries({ prefix: '' }))).toMatchObject([{ key: 'ada' }])
      expect((await users.update('ada', () => ({ name: 'Eve' }))).name).toBe('Eve')
      await users.typed<{ name: string }>('a').delete('da')
      const found: string[] = []
      for await (const change of changes) {
        found.push(change.kind === 'put' ? change.entry.value.name : change.key)
        if (change.kind === 'delete') break
      }
      expect(found).toEqual(['Ada', 'Eve', 'ada'])
    })

    test('are checked by a function, or encoded by a codec', async () => {
      const ages = store.typed('ages/', (value) => {
        if (typeof value !== 'number') throw new Error(`${value} is not an age`)
        return value
      })
      await ages.put('Ada', 36)
      expect((await ages.get('Ada'))?.value.toFixed(1)).toBe('36.0')
      await store.put('ages/Bob', 'old')
      await expect(ages.get('Bob')).rejects.toThrow('old is not an age')
      const raw = store.typed('ages/', bytesCodec)
      expect((await raw.get('Ada'))?.value).toEqual(new TextEncoder().encode('36'))
    })
  })

  describe('a watch', () => {
    test('reports the changes since the call, in order', async () => {
      const changes = store.watch({ prefix: 'watched/' })
      const { revision } = await store.put('watched/a', 1)
      await store.put('other', 1)
      await store.delete('watched/a')
      const found: StoreChange<unknown>[] = []
      for await (const change of changes) if (found.push(change) === 2) break
      expect(found).toMatchObject([
        { kind: 'put', revision, entry: { key: 'watched/a', value: 1 } },
        { kind: 'delete', revision: revision + 2, key: 'watched/a' },
      ])
    })

    test('ends when its signal is aborted', async () => {
      const abort = new AbortController()
      const ended = all(store.watch('a', { signal: abort.signal }))
      abort.abort(new Error('enough'))
      await expect(ended).rejects.toThrow('enough')
    })
  })

  describe('a lease', () => {
    test('deletes its keys when it is closed', async () => {
      const lease = await store.lease('1m')
      await store.put('leased', 1, { lease })
      expect(await store.get('leased')).toMatchObject({ leaseId: lease.id })
      await lease.close()
      expect(await store.get('leased')).toBeNull()
      expect(lease.signal.aborted).toBe(true)
      await expect(store.put('leased', 1, { lease })).rejects.toBeInstanceOf(StoreError)
    })

    test('cannot be as short as nothing', async () => {
      await expect(store.lease('soon')).rejects.toThrow("'10s'")
    })
  })

  describe('a lock', () => {
    test('is held by one client at a time, in order, with increasing tokens', async () => {
      const events: string[] = []
      const tokens: number[] = []
      const names = ['first', 'second', 'third']
      const held = names.map(async (name, at) => {
        await waitFor('its turn to ask', async () => {
          return (await all(store.entries({ prefix: 'lock/' }, { internal: true }))).length === at
        })
        return store.lock('lock', async ({ fencingToken, signal }) => {
          events.push(`${name} begins`)
          tokens.push(fencingToken)
          // The next one asks while this one holds the lock.
          await waitFor('the others', async () => {
            return (
              (await all(store.entries({ prefix: 'lock/' }, { internal: true }))).length ===
              names.length - at
            )
          })
          expect(signal.aborted).toBe(false)
          events.push(`${name} ends`)
          return name
        })
      })
      expect(await Promise.all(held)).toEqual(names)
      expect(events).toEqual(names.flatMap((name) => [`${name} begins`, `${name} ends`]))
      expect(tokens).toEqual([...tokens].sort((a, b) => a - b))
    })

    test('is not taken after its client has stopped waiting', async () => {
      const abort = new AbortController()
      await store.lock('busy', async () => {
        const waiting = store.lock('busy', () => 'taken', { signal: abort.signal })
        await waitFor('it to wait', async () => {
          return (await all(store.entries({ prefix: 'busy/' }, { internal: true }))).length === 2
        })
        abort.abort(new Error('no longer'))
        await expect(waiting).rejects.toThrow()
      })
      expect(await store.lock('busy', () => 'free')).toBe('free')
    })
  })

  describe('an election', () => {
    /** Ends the lease of the leader, as if its process had been paused for too long. */
    async function depose(name: string): Promise<void> {
      const [leader] = await all(
        store.typed(`${name}/`, bytesCodec).entries({ prefix: '' }, { internal: true }),
      )
      if (leader === undefined) throw new Error('there is no leader')
      const revocation = { kind: 'revokeLease', leaseId: leader.leaseId, term: null } as const
      await member.server.propose(encodeStoreRequest(revocation))
    }

    test('has one leader at a time, which others observe', async () => {
      const election = store.election('scheduler')
      expect(await election.leader()).toBeNull()
      const abort = new AbortController()
      const observed: (string | null)[] = []
      const observation = (async () => {
        for await (const leader of election.observe({ signal: abort.signal })) {
          observed.push(leader?.candidate ?? null)
        }
      })()
      await waitFor('the observer to begin', () => observed.length === 1)
      const ada = await election.campaign({ candidate: 'Ada' })
      const next = election.campaign({ candidate: 'Bob' })
      const { fencingToken } = ada
      expect(await election.leader()).toEqual({ candidate: 'Ada', fencingToken })
      await waitFor('the observer to see Ada', () => observed.length === 2)
      await ada.resign()
      expect(ada.signal.aborted).toBe(true)
      const bob = await next
      expect(bob.fencingToken).toBeGreaterThan(fencingToken)
      await waitFor('the observer to see Bob', () => observed.includes('Bob'))
      await bob.resign()
      await waitFor('the observer to see no leader', () => observed.at(-1) === null)
      expect(observed.filter((name) => name !== null)).toEqual(['Ada', 'Bob'])
      abort.abort(new Error('enough'))
      await expect(observation).rejects.toThrow('enough')
    })

    test('runs an action again after the leadership was lost', async () => {
      const tokens: number[] = []
      const result = store.election('job').run(
        async ({ fencingToken, signal }) => {
          tokens.push(fencingToken)
          if (tokens.length === 2) return 'done'
          await depose('job')
          await waitFor('the signal', () => signal.aborted)
          throw signal.reason
        },
        { ttl: 1 },
      )
      expect(await result).toBe('done')
      expect(tokens[1]).toBeGreaterThan(tokens[0] as number)
      expect(await store.election('job').leader()).toBeNull()
    })

    test('ends an action with the signal of the caller, and reports its errors', async () => {
      const election = store.election('ended')
      const abort = new AbortController()
      const run = election.run(
        async ({ signal }) => {
          abort.abort()
          return signal.aborted
        },
        { signal: abort.signal },
      )
      expect(await run).toBe(true)
      const failed = election.run(() => {
        throw new Error('a mistake')
      })
      await expect(failed).rejects.toThrow('a mistake')
      expect(await election.leader()).toBeNull()
    })
  })

  describe('a periodic task', () => {
    test('needs an interval', () => {
      expect(() => store.every('a', 'often', () => {})).toThrow("'5m'")
    })
  })
})

test('a store at its quota refuses new data, and continues after a deletion', async () => {
  const servers = { a: '127.0.0.1:0' }
  const small = await openStore({ id: 'a', servers, storage: 'memory', quotaBytes: 10_000 })
  try {
    await waitFor('the quota', () => small.server.status().machine.quotaBytes === 10_000)
    const fill = async (): Promise<void> => {
      for (let at = 0; ; at++) await small.put(`key ${at}`, 'x'.repeat(900))
    }
    await expect(fill()).rejects.toMatchObject({ code: 'noSpace', outcome: 'notApplied' })
    expect((await small.get('key 0'))?.version).toBe(1)
    await small.delete({ prefix: 'key' })
    // The store compacts the history, which still contains the deleted keys.
    await waitFor('space', () => small.put('key', 1).then(Boolean, () => false))
  } finally {
    await small.close()
  }
})

test('a periodic task ends without an error if its member is closed while it waits', async () => {
  const store = await openStore({ id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' })
  const errors: unknown[] = []
  const ended = store.every('task', '1h', () => {}, { onError: (error) => errors.push(error) })
  await store.close()
  await ended
  expect(errors).toEqual([])
})

test('a store takes no snapshot while its history grows as fast as its log', async () => {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const store = await openStore({ ...place, snapshots: { logBytesMin: 10_000, logGrowth: 2 } })
  onTestFinished(() => store.close())
  let revision = 0
  for (let n = 0; n < 200; n++) ({ revision } = await store.put('key', 'x'.repeat(1000)))
  expect(store.server.status().snapshotIndex).toBe(0)
  await store.server.propose(encodeStoreRequest({ kind: 'compact', revision }))
  await waitFor('a snapshot is taken', () => store.server.status().snapshotIndex > 0)
})
