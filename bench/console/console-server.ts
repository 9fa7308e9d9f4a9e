/** One of three members of a store with many keys, which can serve the console. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { openStore } from 'kontiki'
import { serveConsole } from 'kontiki/console'
import { memberOf, putOf, type RunningStore } from 'kontiki/internal/store-api'
import { answerParent, fromParent } from '../load/group.mjs'

const { place, keys } = fromParent<{ keys: number }>()
const opened = openStore(place)

answerParent({
  start: async (): Promise<void> => (await opened).ready(),
  /** Each server executes the same puts. That takes a tenth of the time of the log. */
  async fill(): Promise<void> {
    const { machine } = memberOf(await opened) as RunningStore
    const value = Buffer.alloc(100, 'v')
    for (let at = 0; at < keys; at++) {
      machine.execute(putOf(Buffer.from(`k/${String(at).padStart(7, '0')}`), value, 0n), 1)
      if (at % 1000 === 0) await nextTurn()
    }
  },
  leads: async (): Promise<boolean> => (await opened).server.status().role === 'leader',
  address: async (): Promise<string> => (await opened).server.address,
  serve: async (): Promise<string> => serveConsole(await opened),
})
