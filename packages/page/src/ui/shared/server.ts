/** What the server of this page offers, and the token for its requests. */
import { load, save } from './storage.ts'

const { cluster, console } = document.getElementById('page')?.dataset ?? {}

/** Whether this page is served by real servers, and not only as static files. */
export const hasCluster: boolean = cluster !== undefined

/** Whether the page's servers run a store. The page then has an operator's console. */
export const hasConsole: boolean = console !== undefined

/** The commands that the servers accept: see `words` in packages/server/src/page/server.ts. */
export const supportedCommands: readonly string[] = cluster?.split(' ') ?? []

/** Returns the access token. The tab stores it, because a simulation's URL does not contain it. */
export function token(): string {
  const given = /^#cluster=(\w+)/.exec(location.hash)?.[1]
  if (given !== undefined) save('sessionStorage', 'token', given)
  return given ?? load('sessionStorage', 'token') ?? ''
}

/** Returns the headers with the token. In a URL, the token would reach the logs of proxies. */
export function tokenHeaders(): Record<string, string> {
  return { 'kontiki-token': token() }
}

/** Fetches the token that opens only the stream of events; '' if the server does not send it. */
export async function fetchLimitedToken(): Promise<string> {
  try {
    const response = await fetch('limited-token', { headers: tokenHeaders() })
    return response.ok ? (await response.text()).trim() : ''
  } catch {
    return ''
  }
}

/** Returns the URL hash that selects the real cluster. */
export function clusterHash(): string {
  return `#cluster=${token()}`
}
