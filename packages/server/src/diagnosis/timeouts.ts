/** The election timeouts that the servers use now, and why. */
import type { ServerStatus } from 'kontiki'
import type { ClusterView } from './cluster-view.ts'

/** Returns one line for each election timeout in use. If there are several, names their servers. */
export function timeoutLines({ servers }: ClusterView): string[] {
  const idsByText = new Map<string, string[]>()
  for (const { id, status } of servers) {
    if (status?.electionTimeoutReason === undefined) continue
    const text = timeoutText(status)
    idsByText.set(text, [...(idsByText.get(text) ?? []), id])
  }
  return [...idsByText].map(([text, ids]) => {
    return `the election timeout${idsByText.size === 1 ? '' : ` of ${ids.join(', ')}`} is ${text}`
  })
}

function timeoutText(status: ServerStatus): string {
  const { electionTimeoutMs, electionTimeoutReason, configuredElectionTimeoutMs: from } = status
  const lengthened = from === undefined ? '' : `normally ${from.join(' to ')} ms, but longer after `
  return `${electionTimeoutMs.join(' to ')} ms: ${lengthened}${electionTimeoutReason}`
}
