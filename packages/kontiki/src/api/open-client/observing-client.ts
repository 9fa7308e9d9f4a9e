/** A client that polls the activity of servers, for a page that shows a running cluster. */

import { NodeClock } from '../../cluster/transport/index.ts'
import { ClientCore, clientOptions } from '../../consensus/client/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { ObservedAnswer } from '../../consensus/wire/index.ts'
import { ask, call } from '../calls/index.ts'
import { makeRandom } from '../runtime/index.ts'
import {
  channelsOf,
  type LoginSetting,
  parseServers,
  type ServerList,
  type TlsSetting,
} from '../settings/index.ts'

/** A server that does not answer within this time counts as unreachable. */
const timeoutMs = 1000

export class ObservingClient {
  readonly #core: ClientCore

  constructor(servers: ServerList, tls?: TlsSetting, login?: LoginSetting) {
    this.#core = new ClientCore({
      openChannel: channelsOf(tls, login),
      clock: new NodeClock(),
      random: makeRandom(),
      servers: parseServers('servers', servers),
      options: clientOptions({ attemptTimeoutMs: timeoutMs }),
    })
  }

  /**
   * Fetches a server's activity after the observation number `after`; 0 for all of it. Rejects if
   * the server does not answer.
   */
  observe(address: string, after: number): Promise<ObservedAnswer> {
    return ask(this.#core, { kind: 'observe', after }, ['observed'], { address, timeoutMs })
  }

  /** Asks the server at an address for its status. Rejects if it does not answer. */
  async status(address: string): Promise<ServerStatus> {
    const { json } = await call(this.#core, 'status', {}, { address, timeoutMs })
    return JSON.parse(json) as ServerStatus
  }

  close(): Promise<void> {
    return new Promise((resolve) => this.#core.close(resolve))
  }
}
