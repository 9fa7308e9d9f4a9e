/** One of the two compared servers, with a client and a stream of watches. */
import type { ServiceError } from '@grpc/grpc-js'
import { until, waitFor } from '../../../../test/harness/waiting.ts'
import type { Given } from '../../src/etcd/protocol/messages.ts'
import { bytesOf, EtcdClient, type EtcdStream } from '../etcd/client.ts'
import { type Machine, ready } from '../etcd-program/machines.ts'
import { comparable, type Plain, plain, reliableEvents } from './answers.ts'
import { operationsMax, type Request } from './requests.ts'

/** The key whose changes show that etcd has served all watches, and the id of its watch. */
const marker = { key: 'marker', id: 1_000_000 }

/** The last change of the marker can reach other watches after its own. */
const isUnmarked = ({ kv }: Plain): boolean => kv.key !== marker.key

export class Side {
  readonly machine: Machine
  readonly #isEtcd: boolean
  #client!: EtcdClient
  #stream!: EtcdStream<'WatchRequest', 'WatchResponse'>
  /** What each watch has reported since the last `settle`. */
  #reports: Record<number, Plain[]> = {}
  /** The responses to requests on the stream. */
  #responses: Plain[] = []
  #markedRevision = 0
  #progressRevision = 0
  #received = (): void => {}
  #failure: unknown = null
  compactRevision = 0

  constructor(machine: Machine, program: 'etcd' | 'kontiki') {
    this.machine = machine
    this.#isEtcd = program === 'etcd'
  }

  async start(): Promise<void> {
    const flags = [`--max-txn-ops=${operationsMax}`]
    await ready(this.machine[this.#isEtcd ? 'startEtcd' : 'startKontiki'](...flags))
    this.#client = new EtcdClient(this.machine.port)
    await waitFor('an answer', () => this.#client.range({ key: bytesOf(marker.key) }))
    this.#stream = this.#client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
    void this.#read(this.#stream)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    this.#stream?.cancel()
    this.#client?.close()
    await this.machine.stop(signal)
  }

  /** Returns the response or the error. */
  async call(request: Request): Promise<Plain> {
    const { method, types, body } = request
    try {
      if (method !== 'Lease/LeaseKeepAlive') {
        return comparable(request, await this.#client.call(method, types, body))
      }
      const stream = this.#client.stream(method, types)
      stream.send(body)
      return plain(await stream.next().finally(() => stream.cancel()))
    } catch (error) {
      const { code, details } = error as ServiceError
      if (code === undefined) throw error
      return { error: `${code} ${details}` }
    }
  }

  /** Creates or cancels a watch, and returns the response. */
  async control(request: Given<'WatchRequest'>): Promise<Plain> {
    this.#stream.send(request)
    await this.#until('a response about a watch', () => this.#responses.length > 0)
    return this.#responses.shift()
  }

  /** Waits until all watches are up to date, and returns what they have reported. */
  async settle(): Promise<Record<number, Plain[]>> {
    const mark = async () => (await this.#client.put(marker.key, '')).header?.revision ?? 0
    const [key, watch_id] = [bytesOf(marker.key), marker.id]
    // etcd serves the watches that are behind all at once, and later changes after that.
    let revision = await mark()
    await this.control({ create_request: { key, watch_id, start_revision: revision } })
    await this.#until('the history', () => this.#markedRevision === revision)
    revision = await mark()
    await this.#until('the marker', () => this.#markedRevision === revision)
    await this.control({ cancel_request: { watch_id } })
    // Kontiki confirms the progress only when all watches are up to date.
    if (!this.#isEtcd) {
      await until('the progress', () => {
        if (this.#progressRevision === revision) return true
        this.#stream.send({ progress_request: {} })
        return false
      })
    }
    const reports = this.#reports
    this.#reports = {}
    return reports
  }

  async #read(stream: EtcdStream<'WatchRequest', 'WatchResponse'>): Promise<void> {
    this.#failure = null
    try {
      for (let next = await stream.next(); next !== null; next = await stream.next()) {
        const { watch_id: id, created, canceled, compact_revision, events, header } = next
        if (compact_revision !== 0) this.#report(id, [plain(next)])
        else if (created || canceled) this.#responses.push(plain(next))
        else if (events.length === 0) this.#progressRevision = header?.revision ?? 0
        else if (id === marker.id) this.#markedRevision = events.at(-1)?.kv?.mod_revision ?? 0
        else this.#report(id, reliableEvents(next, this.compactRevision).filter(isUnmarked))
        this.#received()
      }
    } catch (error) {
      if (stream === this.#stream) this.#failure = error
      this.#received()
    }
  }

  #report(id: number, items: readonly Plain[]): void {
    if (items.length > 0) this.#reports[id] = [...(this.#reports[id] ?? []), ...items]
  }

  /** Like `waitFor`, without its pauses. */
  #until(what: string, isDone: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const late = new Error(`${this.machine.name} has not sent ${what}`)
      const timer = setTimeout(reject, 60_000, late)
      this.#received = () => {
        if (this.#failure === null && !isDone()) return
        clearTimeout(timer)
        if (this.#failure === null) resolve()
        else reject(this.#failure)
      }
      this.#received()
    })
  }
}
