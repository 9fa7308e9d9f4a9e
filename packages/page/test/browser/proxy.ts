/** A reverse proxy in front of a console, which can lose responses or answer by itself. */
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { onTestFinished } from 'vitest'

export interface Proxy {
  /** The console's address behind the proxy. */
  url: string
  /** The requests whose path matches get the proxy's own error page. */
  failing: RegExp | null
  /** How many more actions lose their connection after the server has answered them. */
  cuts: number
}

export async function startProxy(consoleUrl: string): Promise<Proxy> {
  const { host, origin, hash } = new URL(consoleUrl)
  const proxy: Proxy = { url: '', failing: null, cuts: 0 }
  const server = createServer((from, to) => {
    const { method, url = '' } = from
    const fail = (): void => {
      to.writeHead(502, { 'content-type': 'text/html' }).end('<html><h1>Bad Gateway</h1></html>')
    }
    if (proxy.failing?.test(url)) return fail()
    const headers = { ...from.headers, host, origin }
    const forwarded = request(origin + url, { method, headers }, (answer) => {
      if (/\/(run|put)$/.test(url) && proxy.cuts > 0) {
        proxy.cuts -= 1
        answer.resume()
        to.destroy()
      } else answer.pipe(to.writeHead(answer.statusCode ?? 502, answer.headers))
    })
    from.pipe(forwarded.on('error', () => (to.headersSent ? to.destroy() : fail())))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${hash}`
  return proxy
}
