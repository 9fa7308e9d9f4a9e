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
  readonly program: Program | 'keyValueMachine'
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

export const programs = { openStore, openServer, defineMachine }

export type Program = keyof typeof programs
