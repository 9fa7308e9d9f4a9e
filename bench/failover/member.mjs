/** A member of the store whose leader the benchmark `failover` ends. */
import { openStore } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'

let store

answerParent({
  async start() {
    store = await openStore(fromParent().place)
  },
  leads: () => store?.server.status().role === 'leader',
})
