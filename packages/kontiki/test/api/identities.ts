/** The identities of a cluster's servers over TCP, as the servers report them. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Cluster, CounterServer } from './servers.ts'

/** Short election timeouts, so that tests do not wait. */
export const brisk = {
  raft: { electionTimeoutMinMs: 200, electionTimeoutMaxMs: 400, heartbeatIntervalMs: 40 },
}

/** The warnings of the server from now on. */
export function warningsOf(server: CounterServer): string[] {
  const warnings: string[] = []
  server.on('warning', ({ code, text }) => {
    // A busy machine may cause these warnings at any time.
    if (code !== 'EVENT_LOOP' && code !== 'DISK_HANGS') warnings.push(`${code} ${text}`)
  })
  return warnings
}

/** The server's view of its place in the cluster. */
export function identityOf(
  server: CounterServer,
): NonNullable<ReturnType<typeof server.status>['cluster']> {
  const { cluster } = server.status()
  if (cluster === null) throw new Error('a server over TCP knows its cluster')
  return cluster
}

/** The running servers. */
export function servers(cluster: Cluster): CounterServer[] {
  return [...cluster.running.values()]
}

/** Removes the server's directory. */
export function empty(cluster: Cluster, id: string): void {
  rmSync(join(cluster.directory, id), { recursive: true })
}
