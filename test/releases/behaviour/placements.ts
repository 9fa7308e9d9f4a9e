/** Opens the store, the state machines and the databases of the cases, in each placement. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Sqlite from '@kontiki/sqlite'
import type { MemberStore, StateMachine } from 'kontiki'
import { openJournal } from '../journal.ts'
import type { Kontiki } from '../programs.ts'
import { fail, tracked } from './observation.ts'

/**
 * Where the member runs. For a worker and a client, another process holds the member. With
 * `module`, the database is in `machines`, which run in a thread if the plan names their module.
 */
export type Placement = 'process' | 'thread' | 'module' | 'worker' | 'client'

export interface Plan {
  /** The folder of the package `kontiki`. */
  readonly library: string
  readonly placement: Placement | 'holder'
  /** The URL of thread-module.ts, for a release that takes one. */
  readonly module?: string | undefined
  /** A free port for each of `clusters`. */
  readonly ports: readonly number[]
}

export const clusters = ['store', 'beside', 'alone', 'plain', 'database'] as const

const migrations = ['CREATE TABLE seats (id INTEGER PRIMARY KEY, name TEXT UNIQUE)']

const procedures = {
  book: {
    1(given: Sqlite.Transaction, name: string) {
      const tx = tracked('Transaction', given)
      const inserted = tx.run('INSERT INTO seats (name) VALUES (?)', [name])
      if (name === 'bob') fail()
      return [inserted, tx.all('SELECT name FROM seats'), tx.get('SELECT 1 AS one')]
    },
  },
}

function counterOf({ defineMachine, CommandRefused }: Kontiki) {
  return defineMachine({
    version: 1,
    state: () => ({ sum: 0 }),
    commands: {
      add(state, by: number) {
        if (by < 0) throw new CommandRefused('negative', { reason: { by } })
        state.sum += by
        return state.sum
      },
      echo: (_, value: unknown) => value,
      typed: () => [new Date(5), new Map([[1, 2]]), new Set([3])],
      context: (_, name: string, context) => typeof Reflect.get(context, name),
      fail: (): number => fail(),
    },
    queries: { sum: ({ sum }) => sum, fail: (): number => fail() },
  })
}

const echo: StateMachine<unknown, unknown, unknown, unknown> = {
  apply: (command) => ({ command }),
  query: (query) => (query === 'fail' ? fail() : { query }),
  snapshot: () => [],
  restore() {},
}

/** Imports a release, and defines the state machines with it. */
export async function load(library: string, hasProcedures: boolean) {
  const { resolve } = createRequire(join(library, 'package.json'))
  const kontiki: Kontiki = await import(pathToFileURL(resolve('kontiki')).href)
  const sqlite: typeof Sqlite = await import(pathToFileURL(resolve('kontiki/sqlite')).href)
  const machines = {
    counter: counterOf(kontiki),
    journal: kontiki.defineDiskMachine({ version: 1, open: openJournal }),
    db: sqlite.defineDatabase({ migrations, ...(hasProcedures && { procedures }) }),
  }
  return { kontiki, sqlite, machines }
}

/** Returns a function for each of `clusters`. The directories are in the working directory. */
export async function openersOf({ library, placement, ports, module }: Plan) {
  const { kontiki, sqlite, machines } = await load(library, placement === 'module')
  const client = (name: (typeof clusters)[number]) => {
    return { servers: { a: `127.0.0.1:${ports[clusters.indexOf(name)]}` }, timeoutMs: 60_000 }
  }
  const member = (name: (typeof clusters)[number]) => {
    const small = { segmentBytes: 2 ** 20, reserveBytes: 0 }
    return { ...client(name), ...small, id: 'a', bootstrap: true, dataDir: name }
  }
  const [isClient, thread] = [placement === 'client', placement === 'thread']
  const machine = machines.counter
  const withMachines = { machines, ...(module && { thread: new URL(module) }) }
  return {
    kontiki,
    async store() {
      if (isClient) return kontiki.connectStore(client('store')) as MemberStore
      return kontiki.openStore({ ...member('store'), thread, requestBytesMax: 6 * 2 ** 20 })
    },
    async beside() {
      if (isClient) return kontiki.connectStore({ ...client('beside'), machines })
      return kontiki.openStore({ ...member('beside'), ...withMachines })
    },
    async alone() {
      if (isClient) return kontiki.openClient({ ...client('alone'), machine })
      return kontiki.openServer({ ...member('alone'), machine })
    },
    async plain() {
      // Workers cannot share a `stateMachine`.
      return isClient || placement === 'worker'
        ? tracked('Client', kontiki.openClient(client('plain')))
        : tracked(
            'KontikiServer',
            await kontiki.openServer({ ...member('plain'), stateMachine: echo }),
          )
    },
    async database() {
      if (isClient) return sqlite.connectDatabase(client('database')) as Sqlite.DatabaseMember
      if (placement === 'module') {
        const store = await kontiki.openStore({ ...member('database'), ...withMachines })
        const close = () => store.close()
        return Object.assign(store.machines.db, {
          server: store.server,
          close,
          [Symbol.asyncDispose]: close,
        })
      }
      const own = thread ? { thread } : { procedures }
      return sqlite.openDatabase({ ...member('database'), migrations, ...own })
    },
  }
}

export type Openers = Awaited<ReturnType<typeof openersOf>>

export type Opened<Name extends (typeof clusters)[number]> = Awaited<ReturnType<Openers[Name]>>

/**
 * Cases by their names. Each returns what it observes, which must not depend on timing. `key` is a
 * name that no other case uses.
 */
export type Cases<Subject> = Readonly<
  Record<string, (subject: Subject, key: string, kontiki: Kontiki) => unknown>
>
