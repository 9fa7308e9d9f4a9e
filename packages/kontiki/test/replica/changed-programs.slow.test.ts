/** Whether real members serve, warn or stop after a restart with the usual mistakes. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { decodeState } from '../../src/api/open-replica/formats.ts'
import { crc32 } from '../../src/base/crc32.ts'
import { decodeRecords } from '../../src/consensus/replica/replay-records.ts'
import { readReplayRecords } from '../../src/consensus/storage/index.ts'
import { defineMachine, type KontikiServer, openServer, openStore } from '../../src/index.ts'
import { memoryNetwork, memoryStorage, openReplica } from '../../src/replica.ts'

type State = { total: number; note?: unknown }
type Rule = (state: State, amount: number) => unknown

const plain = (state: State, amount: number) => {
  state.total += amount
  return { total: state.total }
}
const returnsTime: Rule = (state, amount) => [plain(state, amount), performance.now()]
const storesTime: Rule = (state, amount) =>
  plain(Object.assign(state, { note: performance.now() }), amount)

const storing =
  (note: () => unknown): Rule =>
  (state, amount) =>
    plain(Object.assign(state, { note: note() }), amount)
const storesDay = storing(() => new Date().toDateString())
const storesVersion = storing(() => process.versions.v8)
const storesCycle = (isSorted: boolean) =>
  storing(() => {
    const team = { members: [] as object[] }
    const user = { name: 'Ada', team }
    team.members.push(user)
    return isSorted ? { team, user } : { user, team }
  })

/** What changes at the restart, besides the program. Each returns the function that undoes it. */
const surroundings: Record<string, () => () => void> = {
  'a state with the day'() {
    vi.useFakeTimers({
      toFake: ['Date'],
      now: Date.now() + 2 * 86_400_000,
      shouldAdvanceTime: true,
    })
    return () => void vi.useRealTimers()
  },
  'a state that depends on the runtime'() {
    const { v8 } = process.versions
    Object.defineProperty(process.versions, 'v8', { value: '99.1' })
    return () => void Object.defineProperty(process.versions, 'v8', { value: v8 })
  },
}

/** The rule before the restart, and after it. */
const programs = {
  'a changed rule': [plain, (state, amount) => plain(state, 2 * amount)],
  'a lazy snapshot': [plain, plain],
  'results with the time': [returnsTime, returnsTime],
  'a state with the time': [storesTime, storesTime],
  'a state with the day': [storesDay, storesDay],
  'a state that depends on the runtime': [storesVersion, storesVersion],
  'a changed rule with a fixed date': [
    storing(() => +new Date(0)),
    (state, amount) => plain(state, +new Date(2) * amount),
  ],
  'a new order of keys beside a cycle': [storesCycle(false), storesCycle(true)],
  'a changed rule beside a cycle': [
    storesCycle(false),
    (state, amount) => storesCycle(false)(state, 2 * amount),
  ],
  'a result with a new field': [plain, (state, amount) => ({ ...plain(state, amount), amount })],
} satisfies Record<string, [Rule, Rule]>

/** What a cluster of one member does, and a cluster of three. It is the same in each place. */
const table = [
  ['a changed rule', 'stops', 'stops'],
  ['a lazy snapshot', 'serves', 'serves'],
  ['a changed rule with a fixed date', 'stops', 'stops'],
  ['a result with a new field', 'serves', 'serves'],
] as const

/** The state is read only after the chunks that fill several turns of the event loop. */
function* lazyChunks(state: State): Generator<Uint8Array> {
  // The log must be able to contain the initial state.
  const count = state.total === 0 ? 0 : 64
  for (let chunk = 0; chunk < count; chunk++) yield Buffer.alloc(128 * 1024)
  yield Buffer.from(JSON.stringify(state))
}
const restore = (chunks: Iterable<Uint8Array>): State =>
  JSON.parse(`${Buffer.from([...chunks].at(-1) ?? [])}`)

interface Member {
  readonly server: Pick<KontikiServer, 'on' | 'status'>
  add(amount: number): Promise<unknown>
  total(): Promise<number>
  ready(): Promise<void>
  health?(): { readonly ok: boolean }
  close(): Promise<void>
}

async function clusterIn(place: string, size: number, isLazy: boolean) {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-replay-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const ids = [...'abc'].slice(0, size)
  const ports = await freePorts(size)
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  const [network, storages] = [memoryNetwork(), new Map(ids.map((id) => [id, memoryStorage()]))]
  const stale = { consistency: 'stale' } as const
  const open = async (id: string, rule: Rule): Promise<Member> => {
    const common = { id, timeoutMs: 60_000, snapshots: isLazy ? { logEntriesMax: 50 } : {} }
    const onDisk = {
      ...common,
      servers,
      dataDir: join(folder, id),
      bootstrap: true,
      reserveBytes: 0,
    }
    if (place.startsWith('machines')) {
      const points = defineMachine({
        ...{ version: 1, state: (): State => ({ total: 0 }), commands: { add: rule } },
        queries: { total: (state: State) => state.total },
        ...(isLazy && { snapshot: lazyChunks, restore }),
      })
      const db = place !== 'machines' && { db: defineDatabase({ migrations: [] }) }
      const store = await openStore({ ...onDisk, machines: { points, ...(db as object) } })
      const { commands, queries } = store.machines.points
      const total = () => queries.total(undefined, stale)
      const probes = { ready: () => store.ready(), health: () => store.health() }
      return {
        ...probes,
        server: store.server,
        add: commands.add,
        total,
        close: () => store.close(),
      }
    }
    const state: State = { total: 0 }
    const stateMachine = {
      apply: (amount: number) => rule(state, amount) as object,
      query: () => state.total,
      snapshot: () => (isLazy ? lazyChunks(state) : [Buffer.from(JSON.stringify(state))]),
      restore: (chunks: Iterable<Uint8Array>) => void Object.assign(state, restore(chunks)),
    }
    const own = {
      voters: ids,
      storage: storages.get(id) as never,
      transport: network.transport(id),
    }
    const server = await (place === 'openServer'
      ? openServer({ ...onDisk, stateMachine })
      : openReplica({ ...common, ...own, stateMachine }))
    const total = () => server.query(null, stale)
    const ready = () => server.ready()
    return {
      server,
      ready,
      add: (amount) => server.propose(amount),
      total,
      close: () => server.close(),
    }
  }
  const start = async (rule: Rule) => {
    const reactions = ids.map(() => 'serves')
    const members = await Promise.all(
      ids.map(async (id, at) => {
        const member = await open(id, rule)
        member.server.on('warning', ({ code }) => {
          if (/REPLAY|SNAPSHOT/.test(code))
            reactions[at] = code === 'REPLAY_CHANGED' ? 'warns' : code
        })
        member.server.on('error', (error) => {
          reactions[at] = Reflect.get(error, 'code') === 'REPLAY_CHANGED' ? 'stops' : error.message
        })
        return member
      }),
    )
    const close = async () => void (await Promise.all(members.map((one) => one.close())))
    onTestFinished(close)
    const totals = () => Promise.all(members.map((one) => one.total()))
    // While a member replays its log, another one answers its stale queries.
    const replayed = () => Promise.all(members.map((one) => one.ready()))
    return { members, first: members[0] as Member, reactions, totals, replayed, close }
  }
  const isAgreed = async (id: string, index: number): Promise<boolean> => {
    const state = await storages.get(id)?.get('state')
    const disk = {
      list: () => ['committed'],
      read: () => readFileSync(join(folder, id, 'committed')),
    }
    const bytes = state ? decodeState(state).replayRecords : readReplayRecords(disk as never, crc32)
    return decodeRecords(bytes ?? Uint8Array.of()).some((one) => one.isAgreed && one.index > index)
  }
  return { ids, open, start, isAgreed }
}

const cells = ['openReplica', 'openServer', 'machines'].flatMap((place) => {
  return table.flatMap(([program, alone, ofThree]) => {
    return [[place, 1, program, alone] as const, [place, 3, program, ofThree] as const]
  })
})

test.each([
  ...cells,
  ['openReplica', 1, 'results with the time', 'serves'] as const,
  ['openServer', 3, 'results with the time', 'serves'] as const,
  ['openServer', 3, 'a state with the time', 'warns'] as const,
  ['machines', 3, 'a state with the day', 'serves'] as const,
  ['machines', 3, 'a state that depends on the runtime', 'stops'] as const,
  ['machines with a database', 3, 'a changed rule', 'stops'] as const,
  ['machines', 3, 'a new order of keys beside a cycle', 'serves'] as const,
  ['machines', 3, 'a changed rule beside a cycle', 'stops'] as const,
])('%s, %i members, %s: %s', async (place, size, program, expected) => {
  if (place.endsWith('database')) await provideDriver()
  const isLazy = program === 'a lazy snapshot'
  const { ids, start, isAgreed } = await clusterIn(place, size, isLazy)
  const [before, after] = programs[program]
  const old = await start(before)
  await old.first.add(1)
  const firstIndex = Math.max(...old.members.map(({ server }) => server.status().commitIndex))
  const lacksSnapshot = ({ server }: Member) => isLazy && server.status().snapshotIndex === 0
  let total = 1
  for (; total < 4 || old.members.some(lacksSnapshot); total++) await old.first.add(1)
  await waitFor('all have applied', async () => (await old.totals()).every((one) => one === total))
  // A close waits only briefly for the agreement, and the host may be busy.
  if (expected === 'stops' && size > 1)
    for (const id of ids) await waitFor(id, () => isAgreed(id, firstIndex))
  await old.close()

  const undo = surroundings[program]?.()
  if (undo) onTestFinished(undo)
  const changed = await start(after)
  if (expected !== 'stops') {
    expect(await changed.totals()).toEqual(ids.map(() => total))
    await changed.replayed()
    expect(changed.reactions).toEqual(ids.map(() => expected))
    return
  }
  const reads = Promise.allSettled(changed.members.map((one) => one.total()))
  // Without a majority, the last member may never replay its log.
  const stops = () => changed.reactions.filter((one) => one === 'stops').length
  await waitFor('the stop', () => stops() > size / 2)
  await changed.close()
  expect((await reads).map(({ status }) => status)).toEqual(ids.map(() => 'rejected'))
  undo?.()
  const previous = await start(before)
  expect(await previous.totals()).toEqual(ids.map(() => total))
  await previous.replayed()
  expect(previous.reactions).toEqual(ids.map(() => 'serves'))
})

test.each(['openReplica', 'openServer', 'machines'])(
  '%s is not ready before the check',
  async (place) => {
    const { open, start, isAgreed } = await clusterIn(place, 3, false)
    const { first } = await start(plain)
    const count = 1000
    await Promise.all(Array.from({ length: count }, () => first.add(1)))
    await waitFor('all commands', async () => (await first.total()) === count)
    const { lastApplied } = first.server.status()
    await first.add(1)
    await waitFor('the agreement', () => isAgreed('a', lastApplied))
    await first.close()

    let replayed = 0
    const slowly =
      (fee: number): Rule =>
      (state, amount) => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2)
        replayed += 1
        return plain(state, amount - fee)
      }
    const changed = await open('a', slowly(1))
    onTestFinished(changed.close)
    changed.server.on('error', () => {})
    let wasHealthy = false
    const probe = setInterval(() => {
      wasHealthy ||= changed.health?.().ok === true
    })
    await expect(changed.ready().finally(() => clearInterval(probe))).rejects.toMatchObject({
      code: 'SERVER_FAILED',
      message: expect.stringContaining('give another state'),
    })
    expect(wasHealthy).toBe(false)
    await changed.close()

    replayed = 0
    const previous = await open('a', slowly(0))
    onTestFinished(previous.close)
    await previous.ready()
    expect(replayed).toBe((count + 1) * (place === 'machines' ? 2 : 1))
    expect(previous.health?.().ok).not.toBe(false)
  },
)
