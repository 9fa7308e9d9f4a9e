/** Connects a server's discovery to real TCP and DNS. */

import type { HostDiscovery } from '../../cluster/host/index.ts'
import { TcpDialer } from '../../cluster/transport/index.ts'
import { channelsOver } from '../../consensus/client/index.ts'
import { discoveryPlan } from './discovery-options.ts'
import type { ServerPlan } from './options.ts'

/** Returns what the host needs to discover its peers; null without `discover`. */
export function discoveryOf({ discovery, tls }: ServerPlan): HostDiscovery | null {
  if (discovery === null) return null
  const dialer = new TcpDialer({ tls })
  return {
    ...discoveryPlan(discovery),
    openChannel: channelsOver(dialer, 'it may be starting, or have another secret or certificate'),
  }
}
