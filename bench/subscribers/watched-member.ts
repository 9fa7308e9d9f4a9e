/** One of the three members that serve the subscribers. It has the default settings. */
import { openStore, type ServerStatus } from 'kontiki'
import { memberOf, type RunningStore } from 'kontiki/internal/store-api'
import { answerParent, fromParent } from '../load/group.mjs'
import { gauges } from './gauges.ts'

export interface MemberState extends Pick<ServerStatus, 'id' | 'role' | 'term'> {
  readonly address: string
  readonly watches: number
}

let member: RunningStore

answerParent({
  ...gauges,
  async start(): Promise<void> {
    const store = await openStore(fromParent().place)
    member = memberOf(store) as RunningStore
    await store.ready()
  },
  state(): MemberState {
    const { id, role, term } = member.server.status()
    const address = fromParent().place.listen
    return { id, role, term, address, watches: member.machine.watches.size }
  },
})
