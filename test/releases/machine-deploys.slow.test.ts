/** Deploys of `defineMachine`: rolling from the last release, and on the data of earlier ones. */
import * as current from 'kontiki'
import { describe, expect, onTestFinished, test } from 'vitest'
import { sampleOf } from '../harness/sample.ts'
import { waitFor } from '../harness/waiting.ts'
import { loadRelease } from './libraries.ts'
import type { Kontiki, Place } from './programs.ts'
import { clusterNames, newPlaces, unpackCluster } from './recordings.ts'

const patient = { timeout: 180_000 }

interface State {
  seats: string[]
  config: { limit: number; color?: string }
  waiting?: string[]
  old?: true
}

const first = (): State => ({ seats: [], config: { limit: 2 }, old: true })
const second = (): State => ({ waiting: [], seats: [], config: { color: 'red', limit: 2 } })

function seatsOf(kontiki: Kontiki, version: number, state = version === 1 ? first : second) {
  const migrate = { 2: (one: State) => void delete one.old }
  return kontiki.defineMachine({
    version,
    state,
    ...(version === 1 ? {} : { migrate }),
    commands: {
      take: ({ seats, config }, seat: string) => seats.push(seat) <= config.limit,
      date: (_, __: undefined, { dateMs }) => dateMs ?? null,
      refuse() {
        throw new kontiki.CommandRefused('full', { reason: { limit: 2 } })
      },
    },
    queries: { all: (one) => JSON.stringify(one) },
  })
}

async function open(
  where: string,
  kontiki: Kontiki,
  place: Place,
  machine: ReturnType<typeof seatsOf>,
) {
  // Server a has a snapshot, and the others replay their logs.
  const snapshots = { logEntriesMax: place.id === 'a' ? 1 : 10_000 }
  const settings = { ...place, bootstrap: true, snapshots }
  if (where === 'alone') {
    const server = await kontiki.openServer({ ...settings, machine })
    return { server, calls: server, close: () => server.close() }
  }
  const store = await kontiki.openStore({ ...settings, machines: { seats: machine } })
  return { server: store.server, calls: store.machines.seats, close: () => store.close() }
}

/** Starts three members with version 1 of the state machine, or with the given one. */
async function start(where: string, library: Kontiki, places: readonly Place[], version = 1) {
  const members = await Promise.all(
    places.map((one) => open(where, library, one, seatsOf(library, version))),
  )
  onTestFinished(async () => void (await Promise.all(members.map((one) => one.close()))))
  const member = (at: number) => members[at] as (typeof members)[0]
  const replace = async (at: number, kontiki: Kontiki, machine: ReturnType<typeof seatsOf>) => {
    await member(at).close()
    members[at] = await open(where, kontiki, places[at] as Place, machine)
    await member(at).server.ready()
  }
  const expectOnAll = (state: State) => {
    return waitFor('the same state on all members', async () => {
      const texts = members.map(({ calls }) =>
        calls.queries.all(undefined, { consistency: 'stale' }),
      )
      const all = await Promise.all(texts)
      expect(all.map((text) => JSON.parse(text))).toEqual([state, state, state])
      return new Set(all).size === 1
    })
  }
  return { member, replace, expectOnAll, calls: (at: number) => member(at).calls.commands }
}

const other = (): State => ({ ...second(), seats: ['crew'], config: { limit: 0, color: 'red' } })

describe.each(['alone', 'beside the store'])('from the last release, %s', (where) => {
  async function startOld() {
    const { kontiki: old } = await loadRelease()
    const cluster = await start(where, old, await newPlaces('a', 'b', 'c'))
    await cluster.calls(0).take('1A')
    return { ...cluster, old }
  }

  test('Kontiki and the version change in one deploy', patient, async () => {
    const { calls, replace, expectOnAll } = await startOld()
    for (const at of [0, 1, 2]) {
      await calls(at).take(`2${at}`)
      await replace(at, current, seatsOf(current, 2))
    }
    await expectOnAll({ ...second(), seats: ['1A', '20', '21', '22'] })
  })

  test('Kontiki changes first, and then the initial values', patient, async () => {
    const { old, calls, replace, expectOnAll } = await startOld()
    for (const at of [0, 1]) await replace(at, current, seatsOf(current, 1))
    expect(await calls(0).date()).toEqual(expect.any(Number))
    await replace(0, old, seatsOf(old, 1))
    expect(await calls(0).take('1B')).toBe(true)
    for (const at of [0, 2]) await replace(at, current, seatsOf(current, 1))
    await expect(calls(0).refuse()).rejects.toMatchObject({ code: 'REFUSED', reason: { limit: 2 } })
    for (const at of [0, 1, 2]) await replace(at, current, seatsOf(current, 2, other))
    await expectOnAll({ ...second(), seats: ['1A', '1B'] })
  })
})

// In each recording, version 1 has taken the seat 1A, and has refused a command.
const recorded = clusterNames.filter((name) => name.includes(': seats '))

describe.each(sampleOf('recorded state machines', recorded, 2))('%s', (name) => {
  const where = name.split(': seats ')[1] as string

  test('Kontiki and the version change in one start', patient, async () => {
    const { calls, expectOnAll } = await start(where, current, await unpackCluster(name), 2)
    await calls(0).take('1B')
    await expectOnAll({ ...second(), seats: ['1A', '1B'] })
  })

  test('Kontiki changes first, and then the initial values', patient, async () => {
    const { member, calls, replace, expectOnAll } = await start(
      where,
      current,
      await unpackCluster(name),
    )
    await waitFor('the time of day', () => calls(1).date())
    await expect(calls(0).refuse()).rejects.toMatchObject({ reason: { limit: 2 } })
    await waitFor('a snapshot on each member', () => {
      // Since format 2 the log has the initial state, so the members need no snapshot of it.
      const hasFormat2 = !name.startsWith('0.2.1')
      return hasFormat2 || [0, 1, 2].every((at) => member(at).server.status().snapshotIndex > 0)
    })
    for (const at of [0, 1, 2]) await replace(at, current, seatsOf(current, 2, other))
    await expectOnAll({ ...second(), seats: ['1A'] })
  })
})
