/**
 * `--metrics-listen`: metrics and probes on a port of their own. It has no TLS, because the probes
 * of Kubernetes cannot present a certificate. It shows no keys or values.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { ConnectionPlaces } from '@kontiki/grpc'
import { credentialsOf, type TlsSetting } from 'kontiki/internal/api/settings/index.js'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import {
  assumedFilesMax,
  defaultTcpListenerOptions,
  SlotPool,
} from 'kontiki/internal/cluster/transport/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { EtcdBackend } from '../services/backend.ts'
import { httpListener } from './http.ts'
import { type CountedCalls, Metrics } from './metrics.ts'

interface MonitoringSettings extends HostAndPort {
  /** The member's TLS files, for the metric that reports when the certificate expires. */
  readonly tls?: TlsSetting | undefined
  /** The call counters, shared with `serveEtcd`. */
  readonly calls: CountedCalls
  readonly onError: (error: unknown) => void
}

/** The connection limit. The oldest connection is closed, so idle ones cannot block a probe. */
export const connectionsMax = 64

/**
 * Returns connection slots for the metrics ports. They are separate from those of clients, so that
 * a full server still answers its probes.
 */
export function monitoringConnectionSlots(): ConnectionPlaces {
  const max = Math.min(
    connectionsMax,
    Math.ceil((defaultTcpListenerOptions.openFilesMax() ?? assumedFilesMax) / 32),
  )
  const places = new SlotPool<{ address: string; socket: Socket }>(max, Math.ceil((3 / 4) * max))
  return {
    add(socket) {
      const incoming = { address: socket.remoteAddress ?? 'unknown', socket }
      const [oldest] = places.evictable(incoming.address) ?? []
      if (oldest !== undefined) {
        oldest.socket.destroy()
        places.delete(oldest)
      }
      places.add(incoming)
      socket.on('close', () => places.delete(incoming))
    },
  }
}

/** Serves until the member closes. Resolves with the port, or closes the member and rejects. */
export async function serveMonitoring(
  member: RunningStore,
  { host, port, tls, calls, onError }: MonitoringSettings,
): Promise<number> {
  const etcd = new EtcdBackend(member, tls)
  const answer = httpListener(etcd, new Metrics(etcd, credentialsOf(tls, member.server.id), calls))
  const http = createServer((request, response) => {
    answer(request, response).catch((error: unknown) => {
      response.destroy()
      onError(error)
    })
  })
  // Otherwise one connection could start any number of checks at the same time.
  http.maxRequestsPerSocket = 1
  http.on('connection', monitoringConnectionSlots().add)
  member.server.on('closed', () => http.close().closeAllConnections())
  try {
    await once(http.listen(port, host), 'listening')
  } catch (error) {
    await member.close()
    const { code } = error as NodeJS.ErrnoException
    throw new Error(`cannot listen on ${host}:${port} (${code}); use another --metrics-listen`)
  }
  return (http.on('error', onError).address() as AddressInfo).port
}
