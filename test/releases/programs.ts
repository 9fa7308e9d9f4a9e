/**
 * The programs whose data is recorded for each release, by the function that they need. Each runs
 * with any release that has this function. Do not change what they read.
 */
import { createHash } from 'node:crypto'
import type * as Current from 'kontiki'

export type Kontiki = typeof Current

export interface Place {
  readonly id: string
  readonly servers: Readonly<Record<string, string>>
  readonly dataDir: string
  readonly bootstrap?: boolean
  readonly join?: boolean
  readonly timeoutMs: number
  readonly raft?: object
}

/** The data of one program. Files are in base64, so that one file of git has them all. */
export interface Recording {
  readonly program: Program
  /** The files of each server, by their names. */
  readonly directories: Readonly<Record<string, Readonly<Record<string, string>>>>
  /** What the release has read from the data. */
  readonly contents: unknown[]
  readonly backup?: { readonly file: string; readonly contents: unknown[] }
}

/** A key: its name, the hash of its value, its version, and its first and last revision. */
export type KeyRow = [string, string, number, number, number]

function hashOf(value: Uint8Array): string {
  return createHash('sha256').update(value).digest('base64')
}

/** Returns all keys of a store, in the order of their UTF-16 code units. */
export async function keysOf(store: Current.Store<Uint8Array>): Promise<KeyRow[]> {
  const rows: KeyRow[] = []
  for await (const one of store.entries({ prefix: '' })) {
    rows.push([one.key, hashOf(one.value), one.version, one.createRevision, one.modRevision])
  }
  return rows.sort(([a], [b]) => (a < b ? -1 : 1))
}

async function keyValueMachine(kontiki: Kontiki, place: Place) {
  // biome-ignore lint/suspicious/noExplicitAny: the types are those of the first release.
  const { keyValueMachine, KeyValueStore } = kontiki as any
  const stateMachine: Current.StateMachine = keyValueMachine()
  const server = await kontiki.openServer({ ...place, stateMachine, codecs: kontiki.bytesCodecs })
  const store = new KeyValueStore(server)
  const write = async (round: number): Promise<void> => {
    const { revision } = await store.put('lock', `holder ${round}`)
    const calls = [
      ['put', 'lock', 'kept', { expectedModificationIndex: revision.modificationIndex }],
      ['put', 'lock', 'stale', { expectedModificationIndex: revision.modificationIndex }],
      ['put', `größe ${round}`, Uint8Array.of(0, 255, round), { expectedVersion: 0 }],
      ['put', `größe ${round}`, 'again', { expectedVersion: 0 }],
      // UTF-8 and UTF-16 order these two differently.
      ['put', '\uff01', ''],
      ['put', '😀', '{"json":true}'],
      // These bytes are also a valid command of the store.
      ['put', 'config/colors', 'x'.repeat(86)],
      ['compareAndSet', 'color', null, 'green'],
      ['compareAndSet', 'color', 'green', 'blue'],
      ['increment', 'count', -3],
      ['increment', 'count', -Number.MAX_SAFE_INTEGER],
      ['increment', 'color', 1],
      ['append', 'list', `${round},`],
      ['put', '', 'no key'],
      ['put', 'k'.repeat(1025), 'long key'],
      ['delete', 'count', { expectedVersion: 99 }],
      ['delete', 'missing'],
      ['delete', 'returns'],
      ['put', 'returns', 'new'],
      ['put', 'gone', 'soon'],
      ['delete', 'gone', { expectedVersion: 1 }],
    ]
    const tooLarge = ['put', 'append'].map((name) => [name, 'list', new Uint8Array(512_001)])
    for (const [name, ...inputs] of round === 0 ? [...tooLarge, ...calls] : calls) {
      await store[name as string](...inputs).catch((error: Error) => {
        if (error.name !== 'KeyValueError') throw error
      })
    }
    await server.propose(Buffer.from('no command'))
  }
  const read = async (): Promise<KeyRow[]> => {
    const rows: KeyRow[] = []
    for await (const one of store.entries()) {
      rows.push([one.key, hashOf(one.value), one.version, one.createIndex, one.modificationIndex])
    }
    return rows
  }
  return { server, write, read, put: (key: string): Promise<unknown> => store.put(key, '') }
}

async function openStore(kontiki: Kontiki, place: Place) {
  const store = await kontiki.openStore({ ...place, values: kontiki.bytesCodec })
  const write = async (round: number): Promise<void> => {
    for (const key of ['color', `größe ${round}`, 'gone'])
      await store.put(key, Uint8Array.of(round))
    await store.delete('gone')
    await Promise.all(['x', 'y'].map((key) => store.put(key, Buffer.from(`${key}${round}`))))
  }
  return { server: store.server, write, read: () => keysOf(store) }
}

async function openServer(kontiki: Kontiki, place: Place) {
  let list: unknown[] = []
  const stateMachine: Current.StateMachine<unknown, null, number, unknown[]> = {
    apply: (command, { index }) => list.push([command, index]),
    query: () => list,
    snapshot: () => [Buffer.from(JSON.stringify(list))],
    restore(chunks) {
      list = JSON.parse(Buffer.concat([...chunks]).toString())
    },
  }
  const server = await kontiki.openServer({ ...place, stateMachine })
  const write = async (round: number): Promise<void> => {
    for (const command of [{ round }, ['add', 'größe'], 1]) await server.propose(command)
  }
  return { server, write, read: () => server.query(null) }
}

async function defineMachine(kontiki: Kontiki, place: Place) {
  const machine = kontiki.defineMachine({
    version: 1,
    state: () => new Map<string, { $tags: Set<number> }>(),
    commands: {
      tag(all, name: string, { index }) {
        all.set(name, { $tags: new Set([...(all.get(name)?.$tags ?? []), index]) })
      },
    },
    queries: { all: (all) => [...all].map(([name, { $tags }]) => [name, ...$tags]) },
  })
  const server = await kontiki.openServer({ ...place, machine })
  const write = async (round: number): Promise<void> => {
    for (const name of ['color', `größe ${round}`]) await server.commands.tag(name)
  }
  return { server, write, read: () => server.queries.all() }
}

export const programs = { keyValueMachine, openStore, openServer, defineMachine }

export type Program = keyof typeof programs
