/** A load balancer that obeys the probe. It repeats no request, so it hides no failure. */
import { once } from 'node:events'
import { createServer, type RequestListener, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { onTestFinished } from 'vitest'

const probeEveryMs = 250
const failuresToRemove = 2

/** Serves HTTP until the test ends, and returns the URL. */
export async function serve(listener: RequestListener): Promise<string> {
  const server = createServer({ keepAliveTimeout: 0 }, listener).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

export class Balancer {
  /** The ports of the instances that receive requests. */
  readonly ready = new Set<number>()
  #turn = 0
  #isClosed = false

  constructor(ports: readonly number[]) {
    const probes = ports.map((port) => this.#probe(port))
    onTestFinished(async () => {
      this.#isClosed = true
      await Promise.all(probes)
    })
  }

  async #probe(port: number): Promise<void> {
    for (let failures = 0; !this.#isClosed; await sleep(probeEveryMs)) {
      const response = await fetch(`http://127.0.0.1:${port}/ready`).catch(() => null)
      failures = response?.ok ? 0 : failures + 1
      if (failures === 0) this.ready.add(port)
      if (failures >= failuresToRemove) this.ready.delete(port)
    }
  }

  readonly forward: RequestListener = (incoming, outgoing) => {
    const port = [...this.ready][this.#turn++ % this.ready.size]
    if (port === undefined) return void outgoing.writeHead(503).end('no instance is ready')
    const { method, url: path, headers } = incoming
    const upstream = request({ host: '127.0.0.1', port, method, path, headers }, (response) => {
      if (outgoing.destroyed) return void response.destroy()
      outgoing.writeHead(response.statusCode ?? 502, response.headers)
      pipeline(response, outgoing, () => {})
    })
    upstream.on('error', ({ message }) => {
      if (!outgoing.headersSent) outgoing.writeHead(502).end(message)
    })
    incoming.pipe(upstream)
  }
}
