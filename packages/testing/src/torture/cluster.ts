/**
 * The servers of a torture run, each behind its own proxy. They are started, killed, paused, cut
 * off, added and removed.
 */
import { freePorts, StoreProcesses } from '../process/index.ts'
import { damageSomeFile } from './damage.ts'
import type { TortureFault } from './faults.ts'
import type { FolderRun } from './folder-test.ts'
import { LinkProxy, Network } from './network.ts'
import { type ServerPlan, TortureServer } from './server.ts'

interface ClusterPlan extends FolderRun, ServerPlan {
  /** The number of servers that create the cluster. */
  readonly servers: number
  /** The number of spare slots, for servers that are added later. */
  readonly spares: number
  /** Whether the servers also serve etcd's API. */
  readonly etcd: boolean
  /** Further flags of all servers. */
  readonly flags: readonly string[]
}

export const serversMax = 9

/** Returns the name of the nth server: a to z, then a1 to z1, and so on. */
function serverName(number: number): string {
  const letter = String.fromCharCode('a'.charCodeAt(0) + (number % 26))
  return number < 26 ? letter : `${letter}${Math.floor(number / 26)}`
}

export class TortureCluster {
  readonly network: Network
  readonly slots: readonly ServerSlot[]
  readonly note: FolderRun['note']
  readonly #plan: ClusterPlan
  readonly #processes: StoreProcesses
  /** The servers that create the cluster. Any other server joins. */
  readonly #initialMembers: readonly string[]
  #isClosed = false

  private constructor(plan: ClusterPlan, ports: readonly number[]) {
    this.#plan = plan
    this.note = plan.note
    this.network = new Network(() => {
      for (const proxy of this.#proxies) proxy.flush()
    })
    this.slots = Array.from({ length: plan.servers + plan.spares }, (_, i) => {
      return new ServerSlot(ports.slice(portsPerSlot * i), this.network)
    })
    this.#processes = new StoreProcesses({}, plan.folder)
    this.#initialMembers = Array.from({ length: plan.servers }, (_, number) => serverName(number))
    for (const slot of this.slots.slice(0, plan.servers)) this.#createServerIn(slot)
  }

  /** Reserves the ports. Starts no server. */
  static async prepare(plan: ClusterPlan): Promise<TortureCluster> {
    const ports = await freePorts(portsPerSlot * (plan.servers + plan.spares))
    return new TortureCluster(plan, ports)
  }

  get #proxies(): readonly LinkProxy[] {
    return this.slots.flatMap(({ proxies }) => [...proxies.values()])
  }

  /** The addresses of all slots, with or without a server. Clients connect to these. */
  get addresses(): readonly string[] {
    return this.slots.map(({ address }) => address)
  }

  /** The indexes of the slots that have a server. */
  get occupiedSlots(): readonly number[] {
    return [...this.slots.keys()].filter((slot) => this.serverAt(slot) !== null)
  }

  /** Puts a new server into the slot, and returns its name. Does not start the server. */
  #createServerIn(slot: ServerSlot): string {
    const { addresses } = this.#processes
    const id = serverName(Object.keys(addresses).length)
    addresses[id] = slot.address
    const etcd = this.#plan.etcd ? ['--etcd-listen', slot.ownEtcdAddress] : []
    const flags = [...this.#plan.flags, ...etcd, '--listen', slot.ownAddress]
    slot.take(
      new TortureServer(id, this.#processes, { members: this.#initialMembers, flags }, this.#plan),
    )
    return id
  }

  async startAll(): Promise<void> {
    await Promise.all(this.slots.map((slot) => slot.listen()))
    await Promise.all(this.occupiedSlots.map((slot) => this.start(slot)))
  }

  /** Starts a server that waits to be added to the cluster. */
  async startJoiningServer(): Promise<{ readonly id: string; readonly address: string }> {
    const slot = this.slots.find(({ occupant }) => occupant === null)
    if (slot === undefined || this.#isClosed) throw new Error('no place is free for a server')
    const id = this.#createServerIn(slot)
    await this.start(this.slots.indexOf(slot))
    return { id, address: slot.address }
  }

  /** Stops a server that is no longer a member, and frees its slot. */
  async retire(id: string): Promise<void> {
    const slot = this.slots.find(({ occupant }) => occupant?.id === id)
    const process = slot?.occupant
    slot?.take(null)
    this.note(`${id} was removed, and is stopped`)
    await process?.kill()
  }

  /** Returns the slot of the running server that has reported itself as the latest leader. */
  leader(): number | null {
    const terms = this.slots.map(({ occupant }) =>
      occupant?.isUp && occupant.status?.role === 'leader' ? occupant.status.term : 0,
    )
    const latest = Math.max(...terms)
    return latest === 0 ? null : terms.indexOf(latest)
  }

  idAt(slot: number): string | null {
    return this.serverAt(slot)?.id ?? null
  }

  isUp(slot: number): boolean {
    return this.serverAt(slot)?.isUp ?? false
  }

  async kill(slot: number): Promise<void> {
    await this.serverAt(slot)?.kill()
  }

  /** Starts the server in the slot, unless it already runs or has been removed. */
  async start(slot: number): Promise<void> {
    const process = this.serverAt(slot)
    if (this.#isClosed || process === null || process.isRunning) return
    this.note(`${this.idAt(slot)} starts`)
    await process.start()
  }

  /** Whether the server is a voter, and the other voters can elect a leader without it. */
  canBeRebuilt(slot: number): boolean {
    const status = this.serverAt(slot)?.status
    return status?.part === 'voter' && status.voters.length >= 3
  }

  /** Damages a file of the server in the slot. */
  damage(slot: number): void {
    const process = this.serverAt(slot)
    if (process !== null) this.note(`${process.id}: ${damageSomeFile(process.dataDir)}`)
  }

  /** Closes all connections to and from the server. */
  reset(slot: number): void {
    const id = this.idAt(slot)
    for (const proxy of this.#proxies) {
      proxy.reset((caller) => proxy.callee === id || caller === id)
    }
  }

  /** Writes the start of a fault to the run's journal. A `*` marks the leader. */
  logFaultStart(fault: TortureFault, slots: readonly number[]): void {
    const leader = this.leader()
    const who = slots.map((slot) => `${this.idAt(slot)}${slot === leader ? '*' : ''}`)
    this.note(`${JSON.stringify(fault)} strikes ${who.join(' ')}`)
  }

  /** Stops all servers and proxies. No server can be started afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.slots.map(({ occupant }) => occupant?.kill()))
    for (const proxy of this.#proxies) proxy.close()
  }

  serverAt(slot: number): TortureServer | null {
    const found = this.slots[slot]
    if (found === undefined) throw new RangeError(`there is no place ${slot}`)
    return found.occupant
  }
}

/**
 * A slot for a server: a public address with a proxy, and the server behind it. When a member is
 * replaced, the new server keeps the slot's address, but gets a new name.
 */

const portsPerSlot = 4

class ServerSlot {
  /** The public address, on which the proxy listens. */
  readonly address: string
  /** The address on which the server itself listens. */
  readonly ownAddress: string
  /** The addresses for etcd's API: that of the proxy, and that of the server behind it. */
  readonly etcdAddress: string
  readonly ownEtcdAddress: string
  /** The proxies of this slot, by their public ports. */
  readonly proxies: Map<number, LinkProxy> = new Map()
  occupant: TortureServer | null = null

  constructor(ports: readonly number[], network: Network) {
    const [port = 0, ownPort = 0, etcdPort = 0, ownEtcdPort = 0] = ports
    this.address = `127.0.0.1:${port}`
    this.ownAddress = `127.0.0.1:${ownPort}`
    this.etcdAddress = `127.0.0.1:${etcdPort}`
    this.ownEtcdAddress = `127.0.0.1:${ownEtcdPort}`
    this.proxies.set(port, new LinkProxy('', ownPort, network))
    this.proxies.set(etcdPort, new LinkProxy('', ownEtcdPort, network))
  }

  async listen(): Promise<void> {
    for (const [port, proxy] of this.proxies) await proxy.listen(port)
  }

  take(occupant: TortureServer | null): void {
    this.occupant = occupant
    for (const proxy of this.proxies.values()) proxy.callee = occupant?.id ?? ''
  }
}
