/** A member of the sweep's store that creates no load. */
import { type MemberStore, openStore, type StoreMachines } from 'kontiki'
import { defineDatabase } from 'kontiki/sqlite'
import { answerParent, fromParent } from '../load/group.mjs'

export interface OtherMembers {
  readonly servers: string
  readonly migrations: readonly string[] | undefined
}

let store: MemberStore

answerParent({
  start: () => {},
  async open({ servers, migrations }: OtherMembers): Promise<void> {
    const { id, dataDir } = fromParent().place
    const machines: StoreMachines = migrations ? { db: defineDatabase({ migrations }) } : {}
    store = await openStore({ id, servers, dataDir, bootstrap: true, machines, timeoutMs: 120_000 })
    await store.ready()
  },
  leads: (): boolean => store.server.status().role === 'leader',
})
