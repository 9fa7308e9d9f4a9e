/**
 * The servers of a torture run, each behind its own proxy. They are started, killed, paused, cut
 * off, added and removed.
 */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ServerStatus } from 'kontiki'
import { freePorts, Program } from '../process/index.ts'
import { damageSomeFile } from './damage.ts'
import type { TortureFault } from './faults.ts'
import type { FolderRun } from './folder-test.ts'
import { LinkProxy, Network } from './network.ts'
import type { Warden } from './warden.ts'

interface ClusterPlan extends FolderRun {
  /** The number of servers that create the cluster. */
  readonly servers: number
  /** Additional places, for servers that are added later. */
  readonly spares: number
  /** Whether the servers also serve etcd's API. */
  readonly etcd: boolean
  /** The server program for Node, with the arguments that precede the other options. */
  readonly program: readonly string[]
  readonly warden: Warden
  readonly report: (problem: string) => void
}

export const serversMax = 9

/** Returns a to z, then a1 to z1, and so on. No name is used twice. */
function nameOf(number: number): string {
  const letter = String.fromCharCode('a'.charCodeAt(0) + (number % 26))
  return number < 26 ? letter : `${letter}${Math.floor(number / 26)}`
}

export class TortureCluster {
  readonly network: Network
  readonly places: readonly Place[]
  readonly note: FolderRun['note']
  readonly #plan: ClusterPlan
  #named = 0
  #isClosed = false
  /** Returns the place of the server that last reported itself as leader. */
  leader: () => number | null = () => null

  private constructor(plan: ClusterPlan, ports: readonly number[]) {
    this.#plan = plan
    this.note = plan.note
    this.network = new Network(() => {
      for (const proxy of this.#proxies) proxy.flush()
    })
    this.places = Array.from({ length: plan.servers + plan.spares }, (_, i) => {
      return new Place(ports.slice(portsPerPlace * i), this.network)
    })
    const first = this.places.slice(0, plan.servers)
    const names = first.map((_, number) => nameOf(number))
    const servers = first.map(({ address }, i) => `${names[i]}=${address}`).join(',')
    const founding = (): readonly string[] => ['--bootstrap', '--servers', servers]
    for (const place of first) place.take(this.#newServer(place, founding))
  }

  /** Reserves the ports. Starts no server. */
  static async prepare(plan: ClusterPlan): Promise<TortureCluster> {
    const ports = await freePorts(portsPerPlace * (plan.servers + plan.spares))
    return new TortureCluster(plan, ports)
  }

  get #proxies(): readonly LinkProxy[] {
    return this.places.flatMap(({ proxies }) => [...proxies.values()])
  }

  get size(): number {
    return this.places.length
  }

  /** The addresses of all places, with or without a server. Clients use these. */
  get addresses(): readonly string[] {
    return this.places.map(({ address }) => address)
  }

  /** Places with a server. */
  get taken(): readonly number[] {
    return [...this.places.keys()].filter((place) => this.#place(place).occupant !== null)
  }

  #newServer(place: Place, servers: (id: string) => readonly string[]): StoreProcess {
    const id = nameOf(this.#named++)
    const etcd = this.#plan.etcd ? ['--etcd-listen', place.ownEtcdAddress] : []
    return new StoreProcess(id, [...servers(id), ...etcd, '--listen', place.ownAddress], this.#plan)
  }

  async startAll(): Promise<void> {
    await Promise.all(this.places.map((place) => place.listen()))
    await Promise.all(this.taken.map((place) => this.start(place)))
  }

  /** Starts a server that waits to be added to the cluster. Returns null if no place is free. */
  async invite(): Promise<{ readonly id: string; readonly address: string } | null> {
    const place = this.places.find(({ occupant }) => occupant === null)
    if (place === undefined || this.#isClosed) return null
    const { address } = place
    const joining = (id: string): string[] => ['--join', '--servers', `${id}=${address}`]
    const occupant = this.#newServer(place, joining)
    const { id } = occupant
    place.take(occupant)
    await this.start(this.places.indexOf(place))
    return { id, address }
  }

  /** Stops a server that is no longer a member, and frees its place. */
  async retire(id: string): Promise<void> {
    const place = this.places.find(({ occupant }) => occupant?.id === id)
    const process = place?.occupant
    place?.leave()
    this.note(`${id} was removed, and is stopped`)
    await process?.kill()
  }

  idAt(place: number): string | null {
    return this.#place(place).occupant?.id ?? null
  }

  isUp(place: number): boolean {
    return this.#place(place).occupant?.isUp ?? false
  }

  isPaused(place: number): boolean {
    return this.#place(place).occupant?.isPaused ?? false
  }

  async kill(place: number): Promise<void> {
    await this.#place(place).occupant?.kill()
  }

  /** Starts the server at the place, unless it already runs or has been removed. */
  async start(place: number): Promise<void> {
    const process = this.#place(place).occupant
    if (this.#isClosed || process === null || process.isRunning) return
    this.note(`${this.idAt(place)} starts`)
    await process.start()
  }

  /** Whether the server is a voter, and the other voters can elect a leader without it. */
  canBeRebuilt(place: number): boolean {
    const status = this.#place(place).occupant?.status
    return status?.part === 'voter' && status.voters.length >= 3
  }

  /** Damages a file of the server at the place. */
  damage(place: number): void {
    const process = this.#place(place).occupant
    if (process !== null) this.note(`${process.id}: ${damageSomeFile(process.dataDir)}`)
  }

  pause(place: number): void {
    this.#place(place).occupant?.pause()
  }

  resume(place: number): void {
    this.#place(place).occupant?.resume()
  }

  /** Closes all connections to and from the server. */
  reset(place: number): void {
    const id = this.idAt(place)
    for (const proxy of this.#proxies) {
      proxy.reset((caller) => proxy.callee === id || caller === id)
    }
  }

  /** Notes the beginning of a fault. */
  struck(fault: TortureFault, places: readonly number[]): void {
    const leader = this.leader()
    const who = places.map((place) => `${this.idAt(place)}${place === leader ? '*' : ''}`)
    this.note(`${JSON.stringify(fault)} strikes ${who.join(' ')}`)
  }

  /** Stops all servers and proxies. No server can be started afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.places.map(({ occupant }) => occupant?.kill()))
    for (const proxy of this.#proxies) proxy.close()
  }

  #place(place: number): Place {
    const found = this.places[place]
    if (found === undefined) throw new RangeError(`there is no place ${place}`)
    return found
  }
}

/**
 * One server of a key-value store, which can be killed, paused and restarted. Its diagnostics are
 * written to a file.
 */
class StoreProcess {
  readonly id: string
  readonly dataDir: string
  /** The server's last status, or null if it did not answer the last request. */
  status: ServerStatus | null = null
  readonly #command: readonly string[]
  readonly #plan: ClusterPlan
  #program: Program | null = null
  #isKilled = false
  /** True if the server listens. It may be paused. */
  isUp = false
  isPaused = false

  constructor(id: string, args: readonly string[], plan: ClusterPlan) {
    this.id = id
    this.dataDir = join(plan.folder, id)
    const own = ['--id', id, ...args, '--data-dir', this.dataDir]
    this.#command = [process.execPath, ...plan.program, ...own]
    this.#plan = plan
  }

  /** True if the process exists. It may not listen yet. */
  get isRunning(): boolean {
    return this.#program?.isRunning === true
  }

  /** Starts the process. Resolves when the server listens, or is killed. */
  async start(): Promise<void> {
    // The server starts after a line of input, when the warden has its process id. Otherwise it
    // would be left running if this process were killed in between.
    const program = new Program(['sh', '-c', 'read _ && exec "$@"', 'sh', ...this.#command], {
      name: this.id,
      hasGroup: true,
      // Leaves port 2379 alone. A server of `--program` might reject this as a flag.
      env: { KONTIKI_ETCD_LISTEN: 'off' },
      onLine: (line) => this.#note(line),
    })
    this.#program = program
    this.#isKilled = this.isPaused = false
    const { pid } = program.child
    if (pid !== undefined) this.#plan.warden.watch(pid)
    program.type('start')
    void program.ended.then(() => {
      if (pid !== undefined) this.#plan.warden.forget(pid)
      this.#note(`ended ${program.death ?? 'by order'}`)
      // If the server ends before it listens, the error below reports that.
      if (this.isUp && program.death !== null) {
        this.#plan.report(`server ${this.id} ended unexpectedly ${program.death}`)
      }
      this.isUp = false
    })
    try {
      await program.listens()
      this.isUp = program.isRunning
    } catch (error) {
      if (!this.#isKilled) throw error
    }
  }

  #note(line: string): void {
    appendFileSync(`${this.dataDir}.log`, `${new Date().toISOString()} ${line}\n`)
  }

  /** Sends SIGKILL, so that only data already handed to the system survives. */
  async kill(): Promise<void> {
    this.status = null
    this.#isKilled = true
    this.isUp = false
    await this.#program?.kill()
  }

  /** Sends SIGSTOP, which stops the process at any point of its work. */
  pause(): void {
    this.isPaused = true
    this.#program?.signal('SIGSTOP')
  }

  resume(): void {
    this.isPaused = false
    this.#program?.signal('SIGCONT')
  }
}

/*
 * A place for a server: a public address with a proxy, and the server behind it. The address stays
 * when members change: the next server at the place has another name.
 */

const portsPerPlace = 4

class Place {
  /** The public address, with the proxy. */
  readonly address: string
  /** The address on which the server itself listens. */
  readonly ownAddress: string
  /** The same two for etcd's API. */
  readonly etcdAddress: string
  readonly ownEtcdAddress: string
  /** By their ports. */
  readonly proxies: Map<number, LinkProxy> = new Map()
  occupant: StoreProcess | null = null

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

  take(occupant: StoreProcess): void {
    this.occupant = occupant
    for (const proxy of this.proxies.values()) proxy.callee = occupant.id
  }

  leave(): void {
    this.occupant = null
    for (const proxy of this.proxies.values()) proxy.callee = ''
  }
}
