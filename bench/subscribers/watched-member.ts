/** One of the three members that serve the subscribers. It has the default settings. */
import { type MemberStore, openStore, type ServerStatus } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'
import { gauges } from './gauges.ts'

export interface MemberState extends Pick<ServerStatus, 'id' | 'role' | 'term'> {
  readonly address: string
  readonly watches: number
}

const { place } = fromParent()
let store: MemberStore

answerParent({
  ...gauges,
  async start(): Promise<void> {
    store = await openStore(place)
    await store.ready()
  },
  state(): MemberState {
    const { id, role, term, watchesWaiting = 0 } = store.server.status()
    return { id, role, term, address: place.listen, watches: watchesWaiting }
  },
})
