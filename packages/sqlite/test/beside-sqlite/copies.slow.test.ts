/** STATEMENTS and SEED choose another run. */
import { beforeAll, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { compareCopies } from './copies.ts'

beforeAll(provideDriver, 900_000)

const statementsPerSeed = 1000
const firstSeed = Number(process.env.SEED ?? 3)
const length = Math.ceil(Number(process.env.STATEMENTS ?? 5000) / statementsPerSeed)
const seeds = Array.from({ length }, (_, i) => firstSeed + i)

test.each(seeds)('three copies agree with plain SQLite, seed %i', (seed) =>
  compareCopies(seed, statementsPerSeed),
)
