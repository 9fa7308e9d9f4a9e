/**
 * Answers the probes of containers while a server is busy with its data, before it has opened its
 * ports. That work blocks the event loop, so the answers come from another thread.
 */
import { isDeepStrictEqual } from 'node:util'
import { Worker } from 'node:worker_threads'
import { credentialsOf } from 'kontiki/internal/api/settings/index.js'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'
import { bindAddressOf } from './ports.ts'
import type { ProbePort } from './probe-thread.ts'
import type { ServeSettings } from './settings.ts'

export class EarlyProbes {
  readonly #settings: ServeSettings
  #thread: Worker | null = null
  #isClosed = false

  constructor(settings: ServeSettings) {
    this.#settings = settings
  }

  /** Starts to answer probes. Does nothing at a second call, or after `close`. */
  readonly open = (): void => {
    if (this.#thread !== null || this.#isClosed) return
    const workerData = portsOf(this.#settings)
    const program = new URL('./probe-thread.js', import.meta.url)
    this.#thread = new Worker(program, { workerData })
    // Ignore errors of the thread: the server can start without early probes.
    this.#thread.on('error', () => {}).unref()
  }

  /** Stops answering probes, and resolves when their ports are free for the server. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#thread?.terminate()
  }
}

/** Returns the TCP ports at which the server will answer HTTP. */
function portsOf({
  etcd = {},
  etcdListen = '',
  metricsListen = '',
  tls,
}: ServeSettings): ProbePort[] {
  const parse = (list: string) =>
    list.split(',').flatMap((one) => hostAndPort(bindAddressOf(one)) ?? [])
  const { httpOnly = [], metrics = [], unencrypted = [], clientTls = tls } = etcd
  const options = credentialsOf(clientTls)?.serverOptions
  const ofEtcd = [...(httpOnly.length > 0 ? httpOnly : parse(etcdListen)), ...metrics]
    .filter((place) => typeof place !== 'string')
    .map((place) => {
      const isPlain = unencrypted.some((one) => isDeepStrictEqual(one, place))
      return { ...place, tls: isPlain ? undefined : options }
    })
  return [...ofEtcd, ...parse(metricsListen).map((place) => ({ ...place, tls: undefined }))]
}
