/** Seeds of the runs in which programs use locks, tasks, watches, users and SQL. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { programOptions, runWithPrograms } from '../../src/programs/index.ts'
import type { ProgramOptions } from '../../src/programs/options.ts'
import { type Mark, type RunResult, tellStory } from '../../src/sim/index.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const overrides = { servers: 3, foreign: null, safetyMs: 16_000, faults: null, programs: true }

async function passes(seed: number): Promise<RunResult> {
  const result = await runWithPrograms(seed, overrides)
  if (result.failure !== null) throw new Error(tellStory(result, null))
  return result
}

/** Returns a run that reaches all marks. Any change of the code changes which seeds do. */
async function findRun(fits: (options: ProgramOptions) => boolean, marks: readonly Mark[]) {
  const seeds = Array.from({ length: 2000 }, (_, at) => at + 1)
  const missed: Mark[][] = []
  for (const seed of seeds.filter((one) => fits(programOptions(one, overrides))).slice(0, 15)) {
    const result = await passes(seed)
    missed.push(marks.filter((mark) => result.marks.count(mark) === 0))
    if (missed.at(-1)?.length === 0) return result
  }
  return expect.fail(`each seed has missed a mark: ${missed.join('; ')}`)
}

function hasLocksAndSql({ activities, kind }: ProgramOptions): boolean {
  return kind === 'onDisk' && activities.includes('lock') && activities.includes('bank')
}

test('one seed runs a lock, a transaction, a takeover and a repair, twice alike', async () => {
  const one = await findRun(hasLocksAndSql, [
    'list of locks acquired',
    'SQL transaction committed',
    'worker took over a member',
    'member repaired beside programs',
  ])
  const other = await passes(one.seed)
  expect(other.programs?.told).toEqual(one.programs?.told)
  expect(other.events).toBe(one.events)
}, 600_000)

test('a damaged database is replaced beside transactions', async () => {
  // Most runs damage files too rarely for their few seconds of faults.
  const losesFilesOften = ({ kind, activities, strikes }: ProgramOptions): boolean => {
    const everyMs = strikes.lostFiles?.everyMs ?? Infinity
    return kind === 'onDisk' && activities.includes('bank') && everyMs < overrides.safetyMs
  }
  await findRun(losesFilesOften, ['SQL transaction committed', 'damaged database replaced'])
}, 600_000)

test('keys expire on time beside a wrong clock', async () => {
  await findRun((run) => run.hasWrongClock, ['wrong clock outvoted', 'key of a program expired'])
})

test('transactions share entries beside workers and users', async () => {
  await findRun(
    ({ activities, hasAccessControl }) => activities.includes('keys') && hasAccessControl,
    ['transactions shared an entry'],
  )
}, 600_000)

test.each([
  ['restore', 'backup restored'],
  ['recover', 'cluster recovered from one directory'],
] as const)('tasks continue after `kontiki %s`', async (tool, mark) => {
  await findRun(
    ({ disaster, activities }) => disaster === tool && activities.includes('every'),
    [mark, 'interval ran'],
  )
})

test('users keep their permissions in an upgrade with discovery', async () => {
  await findRun(
    ({ kind, hasAccessControl, hasUpgrade }) =>
      kind === 'discovery' && hasAccessControl && hasUpgrade,
    [
      'request without permission refused',
      'token accepted by another member',
      'new version activated after a rolling upgrade',
      'state with shared objects restored',
    ],
  )
}, 600_000)

test('a job fails at once if its result is refused', async () => {
  await findRun(({ activities }) => activities.includes('queue'), ['result of a job refused'])
}, 600_000)

test('jobs survive lost workers and a full store', async () => {
  await findRun(
    ({ smallQuotaBytes }) => smallQuotaBytes !== null,
    ['job done', 'job of a lost worker recovered', 'call refused by a full store'],
  )
}, 600_000)
