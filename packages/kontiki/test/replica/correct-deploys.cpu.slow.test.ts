/** Correct deploys under faults cause no alarm about a replay, in simulated time. */
import { expect, test } from 'vitest'
import { sampleSeed, wantsAllCases } from '../../../../test/harness/sample.ts'
import { Random } from '../../src/base/random.ts'
import { defineMachine } from '../../src/index.ts'
import { Cluster } from '../api/simulated.ts'

type State = { total: number; calls?: number; list?: number[]; byIndex?: Map<number, number> }

/** Version 2 has a new field and a new rule, and version 3 a migration. */
const program = (version: number, fee = 0) =>
  defineMachine({
    version,
    state: (): State => ({
      total: 0,
      ...(version > 1 && { calls: 0 }),
      ...(version > 2 ? { byIndex: new Map() } : { list: [] }),
    }),
    migrate:
      version < 3
        ? {}
        : { 3: ({ list = [], ...rest }: State) => ({ ...rest, byIndex: new Map(list.entries()) }) },
    commands: {
      add(state, _, context) {
        state.total += (context.version > 1 ? 2 : 1) - fee
        if (context.version > 1) state.calls = (state.calls as number) + 1
        if (context.version > 2) state.byIndex?.set(context.index, context.random())
        else state.list?.push(context.random())
      },
    },
  })

/** `SEED=1001` runs the seeds from 1001 on. */
const firstSeed = Number(process.env.SEED ?? sampleSeed())
const seeds = Array.from({ length: wantsAllCases ? 300 : 15 }, (_, at) => firstSeed + at)

test.each(seeds)('seed %i', async (seed) => {
  const random = new Random(seed)
  const cluster = await Cluster.start(3, {}, 0)
  const versions = new Map([...'abc'].map((id) => [id, 1]))
  const errors: string[] = []
  let onRecord = (_id: string): void => {}
  cluster.adapt = (parts, process) => {
    const { directory } = parts.data
    const { stored, store } = directory?.replayStorage ?? expect.fail('no directory')
    const watched = (records: Uint8Array): void => {
      store(records)
      process.after(0, () => onRecord(parts.plan.id))
    }
    Object.defineProperty(directory, 'replayStorage', { value: { stored, store: watched } })
    return parts
  }
  const open = async (id: string, logEntriesMax = random.pick([7, 40, 10_000]), fee = 0) => {
    const stateMachine = program(versions.get(id) as number, fee).create()
    const snapshots = { logEntriesMax, acceptChangedReplay: false }
    const server = await cluster.open(id, { stateMachine, snapshots } as never)
    server.on('error', ({ message }) => errors.push(message))
  }
  for (const id of 'abc') await open(id)
  const client = cluster.client()
  const add = () => client.propose(['add'] as never)
  let isOver = false
  const load = (async () => {
    for (; !isOver; await cluster.sleep(random.pick([0, 0, 20, 100, 700]))) await add()
  })()
  const crash = (id: string) => cluster.kill(id, random.pick(['kill', 'power'] as const))
  for (let step = 0; step < 10; step++) {
    await cluster.sleep(random.between(0, 1500))
    let ids = random.chance(0.3) ? [...'abc'] : [random.pick([...'abc'])]
    if (step % 4 === 3) {
      // The write of the records has begun, and has not ended.
      ids = [
        await new Promise<string>((recording) => {
          onRecord = recording
        }),
      ]
      crash(ids[0] as string)
    } else await Promise.all(ids.map(random.chance(0.5) ? crash : (id) => cluster.close(id)))
    await cluster.sleep(random.between(0, 500))
    for (const id of ids) {
      versions.set(id, Math.min(3, 1 + Math.floor(step / 3)))
      await open(id)
    }
    expect(errors).toEqual([])
  }
  isOver = true
  await load
  await cluster.close('a')
  await open('a', 10_000)
  await cluster.sleep(2000)
  await add()
  await cluster.sleep(2500)
  expect(errors).toEqual([])

  // The check is on: it finds a changed rule in the same cluster.
  await cluster.close('a')
  await open('a', 10_000, 1)
  expect(await cluster.waitFor('the stop', () => errors[0])).toContain('give another state')
})
