/** What is written during the faults, and the comparison with what Kubernetes has afterwards. */
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { gone, type HttpsClient, Refusal } from './https.ts'
import { patienceMs } from './members.ts'
import * as objects from './objects.ts'
import { paths, type Resource } from './objects.ts'
import { Watch } from './watch.ts'
import { changeOf, Writer } from './writer.ts'

export interface Size {
  /** Config maps and custom resources. Each 500 of them add a deployment. */
  readonly objects: number
  readonly secrets: number
}

type Job = () => Promise<unknown>

const clients = 8

export class Workload {
  readonly writer: Writer
  readonly watch: Watch
  readonly #api: HttpsClient
  /** The names of the objects that were created, by their collections. */
  readonly #names = new Map<string, string[]>()
  #busyObjects = 0

  private constructor(api: HttpsClient, writer: Writer, watch: Watch) {
    this.#api = api
    this.writer = writer
    this.watch = watch
  }

  static async open(api: HttpsClient): Promise<Workload> {
    const writer = new Writer(api)
    const watch = new Watch(api, await writer.create(paths.namespaces, objects.namespace))
    await writer.create(paths.nodes, objects.node)
    await writer.create(paths.definitions, objects.definition)
    await waitFor('custom resources are served', () => api.text('GET', paths.rafts), patienceMs)
    return new Workload(api, writer, watch)
  }

  /** Returns all jobs, with each kind spread evenly. */
  jobs(size: Size): Job[] {
    const rafts = Math.ceil(size.objects / 10)
    const spread = (count: number, job: (n: number) => Promise<unknown>) => {
      return Array.from({ length: count }, (_, n) => ({ at: n / count, job: () => job(n) }))
    }
    const all = [
      ...spread(size.objects - rafts, (n) => this.#configMap(n)),
      ...spread(rafts, (n) => this.#create(paths.rafts, objects.raft(`raft-${n}`))),
      ...spread(size.secrets, (n) => this.#create(paths.secrets, objects.secret(`secret-${n}`))),
      ...spread(Math.ceil(size.objects / 500), (n) => {
        return this.#create(paths.deployments, objects.deployment(`deployment-${n}`))
      }),
    ]
    return all.sort((a, b) => a.at - b.at).map(({ job }) => job)
  }

  /** Runs the jobs. Each client then updates an object until the fault is over. */
  async run(jobs: readonly Job[], fault: () => Promise<void>): Promise<void> {
    const waiting = jobs.values()
    let isOver = false
    const client = async (): Promise<void> => {
      for (const job of waiting) await job()
      const busy = objects.configMap(`busy-${this.#busyObjects++}`)
      let object = await this.writer.create(paths.configMaps, busy)
      while (!isOver) [object] = await Promise.all([this.writer.update(object), delay(100)])
    }
    const struck = fault().finally(() => {
      isOver = true
    })
    await Promise.all([struck, ...Array.from({ length: clients }, client)])
  }

  /** Returns what is wrong with the events of the watch. */
  async problemsOfWatch(): Promise<string[]> {
    const last = await this.writer.create(paths.configMaps, objects.configMap('last'))
    const hasAll = (): boolean => this.watch.hasSeen(changeOf('ADDED', last))
    // The comparison says more than the timeout.
    await waitFor('the last event', hasAll, patienceMs).catch(() => {})
    return this.watch.problems(this.writer.changes)
  }

  /** Returns what is wrong with the objects that the API server lists. */
  async problemsOfLists(): Promise<string[]> {
    const problems: string[] = []
    const kinds = { [paths.rafts]: objects.raft, [paths.secrets]: objects.secret }
    for (const [path, make] of Object.entries(kinds)) {
      const missing = new Set(this.#names.get(path))
      for await (const { metadata, data } of this.#list(path)) {
        const isRight = isDeepStrictEqual(data, make(metadata.name).data)
        if (!missing.delete(metadata.name) || !isRight) problems.push(`${metadata.name} is wrong`)
      }
      problems.push(...[...missing].map((name) => `${name} is missing`))
    }
    return problems
  }

  /** Resolves with the number of pods when each deployment has its pods, and each pod a node. */
  async scheduledPods(): Promise<number> {
    const wanted = objects.replicas * (this.#names.get(paths.deployments)?.length ?? 0)
    const areScheduled = async (): Promise<boolean> => {
      let pods = 0
      for await (const { metadata } of this.#list(paths.pods, 'spec.nodeName%3Dnode')) {
        if (metadata.deletionTimestamp === undefined) pods += 1
      }
      return pods === wanted
    }
    await waitFor(`${wanted} pods are scheduled`, areScheduled, patienceMs, 1000)
    return wanted
  }

  async #configMap(n: number): Promise<void> {
    let object = await this.writer.create(paths.configMaps, objects.configMap(`map-${n}`))
    if (n % 5 === 0) object = await this.writer.update(object)
    if (n % 20 === 0) await this.writer.delete(object)
  }

  async #create(collection: string, object: Resource): Promise<void> {
    await this.writer.create(collection, object)
    const names = this.#names.get(collection) ?? []
    this.#names.set(collection, names)
    names.push(object.metadata.name)
  }

  async *#list(collection: string, fields = ''): AsyncGenerator<Resource> {
    type Page = { items: Resource[]; metadata: { continue?: string } }
    let next = ''
    do {
      const path = `${collection}?limit=50&fieldSelector=${fields}&continue=${next}`
      const read = (): Promise<Page> =>
        this.#api.json<Page>('GET', path).catch((error) => {
          if (!(error instanceof Refusal && error.status === gone)) throw error
          // After a compaction, the error tells how the list continues at the newest revision.
          return { ...JSON.parse(error.body), items: [] }
        })
      const page = await waitFor(`a page of ${collection}`, read, patienceMs, 1000)
      yield* page.items
      next = page.metadata.continue ?? ''
    } while (next !== '')
  }
}
