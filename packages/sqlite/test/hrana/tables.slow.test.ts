/** `@libsql/client` passes the tables of faults and of rebuilds that the ORM adapters pass. */
import { beforeAll, describe, onTestFinished } from 'vitest'
import type { Database } from '../../src/index.ts'
import { libsqlHandler } from '../../src/libsql.ts'
import { testAtomicity } from '../adapters/atomicity-table.ts'
import {
  commonWays,
  inTransaction,
  off,
  on,
  rebuild,
  runAll,
  testRebuilds,
  type Way,
} from '../adapters/rebuild-table.ts'
import { byHand, type Subject, subjectsWith } from '../adapters/subjects.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'

let createClient: (config: object) => Untyped

beforeAll(async () => {
  createClient = (await loadLibraries()).createClient
}, 900_000)

const wrapClient = subjectsWith(
  async (client, sql) => (await client.execute(sql)).rows,
  byHand(async (client) => {
    const transaction = await client.transaction('write')
    // The client sends BEGIN with the first call, and reports its error only for that call.
    await transaction.batch([])
    return transaction
  }),
)

function connect(config: object): Subject {
  const client = createClient(config)
  onTestFinished(() => client.close())
  return wrapClient(client)
}

const open = (db: Database) =>
  connect({ url: 'http://kontiki.invalid', fetch: libsqlHandler(db, { insecure: true }) })

const faultsByCode: Record<string, string> = {
  SQLITE_BUSY: 'CONFLICT',
  TRANSACTION_TIMEOUT: 'TIMEOUT',
}

describe('faults', () => {
  testAtomicity(open, ({ code, message }) =>
    code === 'OUTCOME_UNKNOWN'
      ? { code: /\((\w+)\)$/.exec(message)?.[1], outcome: 'unknown' }
      : { code: faultsByCode[code] ?? code, outcome: 'notApplied' },
  )
})

const script = ({ orm }: Subject, ...all: string[]) => orm.executeMultiple(all.join(';'))

/** With a file these ways cascade. The handler cannot know that no pragma has gone elsewhere. */
const waysWithKeysOn = [
  ['no pragma', 'refuse'],
  ['no pragma, in a transaction', 'keepAll'],
  ['off and on, then a transaction', 'keepAll'],
  ['off within an earlier transaction', 'keepAll'],
].map(([name = '', may]) => [name, { ...commonWays[name], may } as Way])

describe('rebuilds', () => {
  testRebuilds({
    open,
    openUsual: (file) => connect({ url: `file:${file.name}` }),
    ways: {
      ...Object.fromEntries(waysWithKeysOn),
      'on in a script': { run: (client) => script(client, on, ...rebuild) },
      migrate: { run: ({ orm }) => orm.migrate(rebuild) },
      'no pragma, in a batch': { run: ({ orm }) => orm.batch(rebuild), may: 'keepAll' },
      'off, then a batch': { run: ({ orm, all }) => all(off).then(() => orm.batch(rebuild)) },
      'off within a batch': { run: ({ orm }) => orm.batch([off, ...rebuild]), may: 'keepAll' },
      'off in a script': { run: (client) => script(client, off, ...rebuild, on) },
      'off and BEGIN in a script': {
        run: (client) => script(client, off, 'BEGIN', ...rebuild, 'COMMIT', on),
      },
      'off and a query in an earlier script, then a transaction': {
        run: (client) =>
          script(client, off, 'SELECT 1').then(() => inTransaction(client, ...rebuild)),
      },
      'off and a query in an earlier script, then a batch': {
        run: (client) => script(client, off, 'SELECT 1').then(() => client.orm.batch(rebuild)),
      },
      'off and a query in an earlier script, then single statements': {
        run: (client) => script(client, off, 'SELECT 1').then(() => runAll(client, ...rebuild)),
        may: 'refuse',
      },
    },
  })
})
