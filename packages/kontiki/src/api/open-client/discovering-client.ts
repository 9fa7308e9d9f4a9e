/** Creates the core of a client, whose servers are listed or are looked up. */
import { resolve } from 'node:path'
import { OptionError } from '../../base/options.ts'
import { userPath } from '../../cluster/disk/index.ts'
import { NodeClock } from '../../cluster/transport/index.ts'
import { ownMember } from '../../cluster/worker-link/index.ts'
import { ClientCore, type ClientParts, type GivenServer } from '../../consensus/client/index.ts'
import { addressSource, type DiscoverSetting, makeRandom } from '../runtime/index.ts'
import { parseServers, type ServerList } from '../settings/index.ts'
import { channelsViaDataDir } from '../sharing/index.ts'

/** Where a client finds its cluster. One of these settings is needed. */
export interface ClusterLocation {
  /** The addresses of some or all servers. The client learns the others from them. */
  readonly servers?: ServerList | undefined
  /** The `discover` setting of the servers. Each search for the leader looks it up. */
  readonly discover?: DiscoverSetting | undefined
  /**
   * The data directory of a member that runs in a program on this host. The client reaches the
   * cluster through that member, and has its rights, so it needs no port, certificate or login.
   */
  readonly dataDir?: string | undefined
}

/** Knows where a client's servers are, and creates the `ClientCore` that connects to them. */
export class ClusterLocator {
  /** The servers in the settings; empty with `discover`. */
  readonly listed: readonly GivenServer[]
  readonly #source: ReturnType<typeof addressSource> | null
  readonly #dataDir: string | null

  /** Throws an {@link OptionError} if the settings are invalid. */
  constructor({ servers, discover, dataDir }: ClusterLocation) {
    if (dataDir !== undefined && (typeof dataDir !== 'string' || dataDir === '')) {
      throw new OptionError('dataDir', 'must be the path of a data directory')
    }
    if (discover !== undefined && servers !== undefined) {
      throw new OptionError('servers', 'must not be set together with discover')
    }
    this.#source = discover === undefined ? null : addressSource(discover)
    this.#dataDir = dataDir === undefined ? null : resolve(userPath(dataDir))
    if (discover !== undefined) this.listed = []
    else if (servers === undefined && dataDir !== undefined) this.listed = [{ address: ownMember }]
    else this.listed = parseServers('servers', servers)
  }

  /** Resolves with the current servers. Rejects if they cannot be looked up. */
  async servers(): Promise<readonly GivenServer[]> {
    return (await this.#source?.lookUp())?.map((address) => ({ address })) ?? this.listed
  }

  /**
   * Creates the client's core. With `discover`, the core gets a placeholder server: connecting to
   * it looks up the addresses, and then fails. So each leader search repeats the look-up, after its
   * usual pause.
   */
  core(parts: Omit<ClientParts, 'servers' | 'clock' | 'random'>): ClientCore {
    const dataDir = this.#dataDir
    const open = dataDir === null ? parts.openChannel : channelsViaDataDir(dataDir)
    const common = { ...parts, openChannel: open, clock: new NodeClock(), random: makeRandom() }
    const source = this.#source
    if (source === null) return new ClientCore({ ...common, servers: this.listed })
    const { name } = source
    const core: ClientCore = new ClientCore({
      ...common,
      servers: [{ address: name }],
      openChannel: (address, events) => {
        if (address !== name) return open(address, events)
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
