/** Makes the core of a client, whose servers are listed or are looked up. */
import { OptionError } from '../base/options.ts'
import { ClientCore, type ClientParts, type GivenServer } from '../client/index.ts'
import { NodeClock } from '../transport/index.ts'
import { addressSource, type DiscoverSetting } from './look-up.ts'
import { makeRandom, parseServers, type ServerList } from './options.ts'

/** Where a client finds its cluster. One of the two is needed. */
export interface ClusterLocation {
  /** The addresses of some or all servers. The client learns the others from them. */
  readonly servers?: ServerList | undefined
  /** The same as on the servers. It is looked up whenever the client searches for the leader. */
  readonly discover?: DiscoverSetting | undefined
}

/** The servers of a client, and its core. */
export class LocatedCluster {
  /** Empty with `discover`. */
  readonly listed: readonly GivenServer[]
  readonly #source: ReturnType<typeof addressSource> | null

  /** Throws an {@link OptionError} if the settings are invalid. */
  constructor({ servers, discover }: ClusterLocation) {
    if (discover !== undefined && servers !== undefined) {
      throw new OptionError('servers', 'must not be set together with discover')
    }
    this.#source = discover === undefined ? null : addressSource(discover)
    this.listed = discover === undefined ? parseServers('servers', servers) : []
  }

  /** Resolves with the present servers. Rejects if they cannot be looked up. */
  async servers(): Promise<readonly GivenServer[]> {
    return (await this.#source?.lookUp())?.map((address) => ({ address })) ?? this.listed
  }

  /**
   * With `discover`, the look-up takes the place of a server that never accepts a connection. So it
   * has its turn in each search for the leader, with the usual pauses.
   */
  core(parts: Omit<ClientParts, 'servers' | 'clock' | 'random'>): ClientCore {
    const common = { ...parts, clock: new NodeClock(), random: makeRandom() }
    const source = this.#source
    if (source === null) return new ClientCore({ ...common, servers: this.listed })
    const { name } = source
    const core: ClientCore = new ClientCore({
      ...common,
      servers: [{ address: name }],
      openChannel: (address, events) => {
        if (address !== name) return parts.openChannel(address, events)
        const found = source.lookUp().then((addresses) => {
          core.useServers(addresses)
          return new Error(`${name} gives ${addresses.join(', ') || 'no address'}`)
        })
        void found.then(events.closed, events.closed)
        return { send: () => false, close: () => {} }
      },
    })
    return core
  }
}
