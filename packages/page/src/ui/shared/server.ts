/** What the server of this page offers, and the token for its requests. */

const { cluster, console } = document.getElementById('page')?.dataset ?? {}

/** Whether real servers stand behind this page. */
export const hasCluster: boolean = cluster !== undefined

/** Whether they are those of a store. */
export const hasConsole: boolean = console !== undefined

/** What can be done to them: see `words` in packages/server/src/page/server.ts. */
export const possible: readonly string[] = cluster?.split(' ') ?? []

/** The address of a simulation does not have the token, so the browser's tab keeps it. */
export function token(): string {
  const given = /^#cluster=(\w+)/.exec(location.hash)?.[1]
  if (given !== undefined) sessionStorage.setItem('token', given)
  return given ?? sessionStorage.getItem('token') ?? ''
}

/** The part of the address that shows the cluster. */
export function clusterHash(): string {
  return `#cluster=${token()}`
}
