/** A transaction can pass the promises of its statements through the usual libraries. */
import { beforeAll, describe, expect, test } from 'vitest'
import { drizzle } from '../../src/drizzle.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { addSql, balancesOf, open } from './unawaited.ts'

let libraries: Untyped

beforeAll(async () => {
  await loadLibraries()
  libraries = await import(new URL('../orms/promise-libraries.mjs', import.meta.url).href)
}, 900_000)

/** Runs a query twice, and resolves with both results. */
type Combine = (libraries: Untyped, query: () => Untyped) => Promise<unknown>

const collect = (source: Untyped) =>
  libraries.rxjs.lastValueFrom(source.pipe(libraries.rxjs.toArray()))

const combinations: Record<string, Combine> = {
  'Promise.all': (_, query) => Promise.all([query(), query()]),
  'Promise.race and any': async (_, query) => [
    await Promise.race([query()]),
    await Promise.any([query()]),
  ],
  'RxJS from': ({ rxjs }, query) => collect(rxjs.merge(rxjs.from(query()), rxjs.from(query()))),
  'RxJS concat': ({ rxjs }, query) => collect(rxjs.concat(query(), query())),
  'RxJS defer': ({ rxjs }, query) => collect(rxjs.defer(query).pipe(rxjs.repeat(2))),
  'RxJS mergeMap': ({ rxjs }, query) => collect(rxjs.of(1, 2).pipe(rxjs.mergeMap(query))),
  'RxJS forkJoin': ({ rxjs }, query) => rxjs.lastValueFrom(rxjs.forkJoin([query(), query()])),
  'RxJS zip': ({ rxjs }, query) => rxjs.lastValueFrom(rxjs.zip(query(), query())),
  'Ramda flatten': ({ ramda }, query) => Promise.all(ramda.flatten([[query()], query()])),
  'Ramda andThen': ({ ramda }, query) =>
    Promise.all([query(), query()].map(ramda.andThen(ramda.identity))),
  'Lodash flatMapDeep': ({ lodash }, query) => Promise.all(lodash.flatMapDeep([1, 2], query)),
  'Bluebird all': ({ Bluebird }, query) => Bluebird.all([query(), query()]),
  'Bluebird mapSeries': ({ Bluebird }, query) => Bluebird.mapSeries([1, 2], query),
  'p-map': ({ pMap }, query) => pMap([1, 2], query, { concurrency: 2 }),
}

/** The columns have the names that the libraries look for. */
const select = 'SELECT 1 AS length, 2 AS schedule FROM accounts'

describe.each(['db.transaction', 'Drizzle'])('in %s', (name) => {
  async function transact(work: (tx: Untyped) => Promise<unknown>): Promise<void> {
    const db = open()
    const owner: Untyped = name === 'Drizzle' ? drizzle(db) : db
    await owner.transaction(async (tx: Untyped) => {
      await work(tx)
      await tx.run(addSql(1, 1))
    })
    expect(await balancesOf(db)).toEqual([101, 100])
  }

  test.each(Object.entries(combinations))('%s commits', async (_, combine) => {
    await transact(async (tx) => {
      for (const query of [
        () => tx.all(select),
        () => tx.get(select),
        () => tx.get(`${select} WHERE 0`),
      ]) {
        const result = await query()
        expect(await combine(libraries, query)).toEqual([result, result])
      }
    })
  })

  test('a query that a library has received can be awaited late, or never', () =>
    transact(async (tx) => {
      const { ramda, rxjs } = libraries
      const late = ramda.flatten([tx.get('SELECT 1')])
      const [first, second] = [tx.all(select), tx.all(select)].map((query) => rxjs.from(query))
      await tx.get(select)
      await rxjs.firstValueFrom(rxjs.iif(() => true, first, second))
      await Promise.all(late)
    }))
})
