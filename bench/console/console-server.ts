/** One of three members of a store with many keys, which can serve the console. */
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { openStore } from 'kontiki'
import { serveConsole } from 'kontiki/console'
import { memberOf, putOf, type RunningStore } from 'kontiki/internal/store-api'
import { answerParent } from '../load/group.mjs'

interface Given {
  readonly number: number
  readonly ports: readonly number[]
  readonly directory: string
  readonly keys: number
}

const { number, ports, directory, keys }: Given = JSON.parse(process.argv[2] ?? '')
const id = `s${number}`
const servers = Object.fromEntries(ports.map((port, at) => [`s${at}`, `127.0.0.1:${port}`]))
const opened = openStore({ id, servers, dataDir: join(directory, id), bootstrap: true })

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
