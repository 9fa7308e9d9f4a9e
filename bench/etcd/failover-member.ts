/** A member of the store whose leader the benchmark `failover` ends. */
import { type MemberStore, openStore } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'

let store: MemberStore | undefined

answerParent({
  async start() {
    store = await openStore(fromParent().place)
  },
  leads: () => store?.server.status().role === 'leader',
})
