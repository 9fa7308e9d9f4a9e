// Moves a service from `openDatabase` or `openServer` to `openStore`, which adds keys, locks and
// queues. A data directory belongs to the call that created it, so the data has to be copied:
//
// 1. Stop the service's writes. Export the data on one instance, while a majority is running.
// 2. Stop all instances, and start them with `openStore`, each on a new, empty data directory.
// 3. Import the data on one instance, before the service accepts requests.
// 4. Change remote clients to `connectStore({ servers, machines })`.
//
// Keep the old directories until you have checked the result. For a single instance, each function
// below does the first three steps. A store cannot run a handwritten `StateMachine`, so rewrite
// such an object with `defineMachine`.
import { defineMachine, openServer, openStore } from 'kontiki'
import { defineDatabase, openDatabase } from 'kontiki/sqlite'

/**
 * @param {string} oldDir
 * @param {string} newDir
 * @param {string[]} migrations
 */
export async function moveDatabase(oldDir, newDir, migrations) {
  const old = await openDatabase({ dataDir: oldDir, migrations })
  await old.backup('export.sqlite')
  await old.close()

  const machines = { db: defineDatabase({ migrations }) }
  const store = await openStore({ dataDir: newDir, machines })
  await store.machines.db.import('export.sqlite')
  await store.close()
}

/** @typedef {{ names: Map<number, string>, idBase?: number }} Guests */

/**
 * A state machine needs a query that returns its data, and a command that loads it. Deploy `dump`
 * and `load` first, and wait until `dump` no longer fails with `NOT_ACTIVE`. Copy the data in parts
 * if it exceeds the size limit of a command.
 *
 * `context.index` starts again in the new cluster, so ids that are taken from it would overwrite
 * old records. `idBase` prevents that. `context.timeMs` and `context.term` start again too, so
 * convert any stored deadlines and fencing tokens.
 */
export const guests = defineMachine({
  version: 1,
  state: () => /** @type {Guests} */ ({ names: new Map() }),
  commands: {
    add(state, /** @type {string} */ name, context) {
      const id = (state.idBase ?? 0) + context.index
      state.names.set(id, name)
      return id
    },
    load(state, /** @type {{ names: [number, string][], idBase: number }} */ { names, idBase }) {
      for (const [id, name] of names) state.names.set(id, name)
      state.idBase = idBase
    },
  },
  queries: { dump: (state) => [...state.names] },
})

/**
 * @param {{ id: string, servers: Record<string, string>, dataDir: string }} oldSettings
 * @param {string} newDir
 */
export async function moveGuests(oldSettings, newDir) {
  const old = await openServer({ ...oldSettings, machine: guests })
  const names = await old.queries.dump()
  const idBase = old.status().lastApplied // No id so far is higher.
  await old.close()

  const store = await openStore({ dataDir: newDir, machines: { guests } })
  await store.machines.guests.commands.load({ names, idBase })
  await store.close()
}
