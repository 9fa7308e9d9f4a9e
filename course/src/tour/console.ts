/**
 * The console of the tour. Each instance serves a console, which ends when the instance is killed.
 * So the tour has one page of its own, and passes each request to a running instance.
 */
import { spawn } from 'node:child_process'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { RemoteServer, reorderWindowMs } from '@kontiki/server/internal/page/remote-server.js'
import { ClusterPage } from '@kontiki/server/internal/page/server.js'
import { ObservingClient } from 'kontiki/internal/api/open-client/index.js'
import type { Instance } from './instance.ts'

export class TourConsole {
  readonly #instances: readonly Instance[]
  readonly #client: ObservingClient
  readonly #page: ClusterPage

  /** `perform` carries out `kill a` or `start a`, for the buttons of the animation. */
  constructor(
    instances: readonly Instance[],
    addresses: Readonly<Record<string, string>>,
    perform: (line: string) => Promise<void>,
  ) {
    const client = new ObservingClient(Object.values(addresses))
    const servers = instances.map(
      ({ id }) => new RemoteServer(client, id, () => addresses[id] ?? ''),
    )
    this.#instances = instances
    this.#client = client
    this.#page = new ClusterPage({
      servers: () => servers,
      words: ['kill', 'start'],
      perform,
      console: (name, request, response) => {
        return this.#forward(name, request, response).catch(() => reportNoAnswer(response))
      },
      reorderWindowMs,
    })
  }

  /** Resolves with the address of the page. */
  open(): Promise<string> {
    return this.#page.open({ host: '127.0.0.1', port: 0 })
  }

  close(): Promise<void> {
    this.#page.close()
    return this.#client.close()
  }

  /** The instance that has run for the longest time has the longest plots. */
  async #forward(name: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await buffer(request)
    const running = this.#instances.flatMap(({ running }) => running ?? [])
    for (const { consoleUrl } of running.sort((one, other) => one.startedAt - other.startedAt)) {
      if (consoleUrl === null) continue
      const url = consoleUrl.replace('#cluster', `console/${encodeURIComponent(name)}?token`)
      const answer = await fetch(url, { method: 'POST', body }).catch(() => null)
      // Other requests can have an effect, so they are not repeated.
      if (answer === null && name === 'health') continue
      if (answer === null) break
      const bytes = Buffer.from(await answer.arrayBuffer())
      const type = answer.headers.get('content-type') ?? 'text/plain'
      const failure = answer.headers.get('kontiki-failure')
      if (failure !== null) response.setHeader('kontiki-failure', failure)
      response.writeHead(answer.status, { 'content-type': type }).end(bytes)
      return
    }
    reportNoAnswer(response)
  }
}

/**
 * Makes the page keep its data, and mark it as old. After a closed connection, the browser would
 * repeat the request instead, and another instance would perform an action again.
 */
function reportNoAnswer(response: ServerResponse): void {
  const headers = { 'content-type': 'text/plain', 'kontiki-failure': 'noAnswer' }
  response.writeHead(502, headers).end('no instance has answered')
}

/** Asks the system to show an address in the user's browser. A failure is ignored. */
export function openBrowser(url: string): void {
  const openers: Partial<Record<NodeJS.Platform, string[]>> = {
    darwin: ['open'],
    win32: ['rundll32', 'url.dll,FileProtocolHandler'],
  }
  const [command = '', ...args] = openers[process.platform] ?? ['xdg-open']
  spawn(command, [...args, url], { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
}
