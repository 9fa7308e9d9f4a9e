/** Three real servers for the console. `a` has the page, and `c` a link that can be slow. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect, createServer, type Server } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts, type Program, StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin, type Store, textCodec } from 'kontiki'

/** The speed of each connection to `c` while its link is slow. */
const slowBytesPerMs = 20

export class ConsoleCluster {
  readonly processes: StoreProcesses
  readonly store: Store<string>
  /** The address that opens the keys, and the one in the log. */
  url = ''
  isSlow = false
  #link: Server | null = null

  private constructor(processes: StoreProcesses) {
    this.processes = processes
    this.store = this.connect()
  }

  static async start(...flags: readonly string[]): Promise<ConsoleCluster> {
    const cluster = new ConsoleCluster(await StoreProcesses.onFreePorts(['a', 'b', 'c']))
    const { processes } = cluster
    const [port = 0] = await freePorts(1)
    await cluster.#openLink(port)
    const common = ['--election-timeout=500ms', '--quota-bytes=8MiB', ...flags]
    const [first] = await Promise.all([
      processes.start('a', { flags: [...common, '--page'] }),
      processes.start('b', { flags: common }),
      processes.start('c', { flags: [...common, `--listen=127.0.0.1:${port}`] }),
    ])
    await first.says(/showing the cluster/)
    cluster.url = readFileSync(`${processes.folder}/data-a/page-url`, 'utf8').trim()
    await cluster.lead('a')
    return cluster
  }

  connect(): Store<string> {
    return connectStore({ servers: this.processes.list(), values: textCodec, timeoutMs: 60_000 })
  }

  server(id: string): Program {
    return this.processes.running.get(id) as Program
  }

  async lead(id: string): Promise<void> {
    const admin = openAdmin({ servers: this.processes.list() })
    await admin.transferLeadership(id).finally(() => admin.close())
  }

  async remove(): Promise<void> {
    await this.processes.remove()
    await this.store.close()
    this.#link?.close()
  }

  async #openLink(port: number): Promise<void> {
    const isSlow = (): boolean => this.isSlow
    async function* delayed(parts: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
      for await (const part of parts) {
        if (isSlow()) await sleep(part.length / slowBytesPerMs)
        yield part
      }
    }
    this.#link = createServer({ noDelay: true }, (from) => {
      const to = connect({ host: '127.0.0.1', port, noDelay: true })
      // Either side may end at any time.
      pipeline(from, delayed, to, from).catch(() => {})
    }).listen(Number(this.processes.addresses.c?.split(':')[1]), '127.0.0.1')
    await once(this.#link, 'listening')
  }
}
