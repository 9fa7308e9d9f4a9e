/** The namespace of one scenario, and the shell of an operator who works in it. */
import assert from 'node:assert/strict'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { call } from './api.ts'
import { type CommandOptions, shell } from './commands.ts'
import { kubectlScript } from './container.ts'
import { writeKubeconfig } from './control-plane.ts'
import { clone, type Folders } from './folders.ts'
import { type BlockName, findBlock } from './manual.ts'
import { type Nodes, zoneOf } from './nodes.ts'
import { type EndpointSlice, isReady, type Pod } from './objects.ts'

export interface Cluster extends Nodes {
  readonly folders: Folders
  readonly slices: ReadonlyMap<string, EndpointSlice>
}

/** The time for one step. Only a failing scenario reaches it. */
const patienceMs = 300_000

export function manual(name: BlockName): string {
  return findBlock(name, (path) => readFileSync(join(clone, path), 'utf8'))
}

export function until<Found>(
  what: string,
  look: () => Promise<Found | false | undefined> | Found | false | undefined,
): Promise<Found> {
  return waitFor(what, look, patienceMs, 500)
}

export class Namespace {
  readonly name: string
  isOpen = true
  readonly #cluster: Cluster
  readonly #options: CommandOptions

  private constructor(name: string, cluster: Cluster, options: CommandOptions) {
    this.name = name
    this.#cluster = cluster
    this.#options = options
  }

  /** Creates a namespace with the Pod Security level `restricted`, and a copy of deploy/. */
  static async open(name: string, cluster: Cluster): Promise<Namespace> {
    const { folders } = cluster
    const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' }
    if (name !== 'default') await call('POST', 'namespaces', { metadata: { name } })
    await call('PATCH', `namespaces/${name}`, { metadata: { labels } })

    const cwd = join(folders.scratch, 'operators', name)
    cpSync(join(clone, 'deploy'), cwd, { recursive: true })
    symlinkSync('.', join(cwd, 'deploy'))
    symlinkSync(join(clone, 'bin/kontiki.js'), join(cwd, 'kontiki'))
    writeFileSync(join(cwd, 'kubectl'), kubectlScript(folders, name), { mode: 0o755 })
    mkdirSync(join(folders.logs, name))
    const logFile = join(folders.logs, name, 'commands.log')
    const env = { PATH: `${cwd}:${process.env.PATH}`, KUBECONFIG: writeKubeconfig(folders, name) }
    return new Namespace(name, cluster, { cwd, env, logFile, timeoutMs: patienceMs })
  }

  run(script: string, input = ''): Promise<string> {
    return shell(script, { ...this.#options, input })
  }

  /** The pods of the namespace's StatefulSets. */
  get pods(): Pod[] {
    return [...this.#cluster.pods.values()].filter(({ metadata, spec }) => {
      return metadata.namespace === this.name && spec.subdomain !== undefined
    })
  }

  pod(name: string): Pod | undefined {
    return this.pods.find(({ metadata }) => metadata.name === name)
  }

  /** Returns the addresses to which a Service sends requests. */
  endpoints(service: string): string[] {
    return [...this.#cluster.slices.values()].flatMap(({ metadata, endpoints, ports }) => {
      if (metadata.namespace !== this.name) return []
      if (metadata.labels?.['kubernetes.io/service-name'] !== service) return []
      const ready = (endpoints ?? []).filter(({ conditions }) => conditions.ready)
      return ready.map(({ addresses }) => `${addresses[0]}:${ports?.[0]?.port}`)
    })
  }

  /** Waits until exactly `count` pods are ready, not counting the pods in `replaced`. */
  async ready(count: number, replaced: readonly Pod[] = []): Promise<void> {
    const old = new Set(replaced.map(({ metadata }) => metadata.uid))
    const counts = (pod: Pod): boolean => isReady(pod) && !old.has(pod.metadata.uid)
    await until(`${count} pods are ready`, () => this.pods.filter(counts).length === count)
  }

  async scale(statefulSet: string, count: number): Promise<void> {
    await this.run(`kubectl scale statefulset ${statefulSet} --replicas ${count}`)
    await until(`there are ${count} pods`, () => this.pods.length === count)
    await this.ready(count)
  }

  /** Checks the numbers of pods in the zones, in ascending order, and that none share a node. */
  assertSpread(expected: readonly number[]): void {
    const zones = this.pods.map(zoneOf)
    const counts = [...new Set(zones)].map((zone) => zones.filter((one) => one === zone).length)
    assert.deepEqual(counts.sort(), expected, `the pods are in the zones ${zones}`)
    assert.equal(new Set(this.pods.map(({ spec }) => spec.nodeName)).size, zones.length)
  }

  /** Kills a pod without a warning, and keeps it down until `bringBack`. */
  takeDown(pod: string): void {
    this.#cluster.down.add(`${this.name}/${pod}`)
  }

  bringBack(pod: string): void {
    this.#cluster.down.delete(`${this.name}/${pod}`)
  }

  async close(): Promise<void> {
    this.isOpen = false
    await this.run('kubectl get pods,pvc,jobs,events -o wide')
    for (const { metadata } of this.pods) this.takeDown(metadata.name)
    await this.run('kubectl delete statefulsets,cronjobs,jobs --all --wait=false')
  }
}
