/** Machines for tests, on which etcd or `kontiki-etcd` runs with the same flags. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { onTestFinished } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { JsonClient } from '../etcd/json.ts'

function program(name: string): string[] {
  return [process.execPath, fileURLToPath(new URL(`../../../../bin/${name}.js`, import.meta.url))]
}

export const kontiki = program('kontiki')

export class Machine {
  readonly name: string
  readonly folder = mkdtempSync(join(tmpdir(), 'etcd-machine-'))
  readonly dataDir = join(this.folder, 'data')
  readonly port: number
  peerUrl: string
  readonly client: JsonClient
  /** `--initial-cluster`. */
  cluster = ''
  readonly #runs: Program[] = []

  constructor(name: string, port: number, peerPort: number) {
    this.name = name
    this.port = port
    this.peerUrl = `http://127.0.0.1:${peerPort}`
    this.client = new JsonClient(port)
    onTestFinished(async () => {
      await this.stop('SIGKILL')
      rmSync(this.folder, { recursive: true })
    })
  }

  /** The flags that `etcdctl snapshot restore` has too. */
  get identity(): string[] {
    return [
      ...['--name', this.name, '--data-dir', this.dataDir],
      ...['--initial-cluster', this.cluster, '--initial-advertise-peer-urls', this.peerUrl],
    ]
  }

  startEtcd(...more: string[]): Program {
    return this.#start(['etcd'], more)
  }

  startKontiki(...more: string[]): Program {
    return this.#start(program('etcd'), more)
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    for (const run of this.#runs) run.signal(signal)
    await Promise.all(this.#runs.splice(0).map(({ ended }) => ended))
  }

  #start(command: readonly string[], more: readonly string[]): Program {
    const run = new Program([
      ...[...command, ...this.identity, '--listen-peer-urls', this.peerUrl],
      ...['--listen-client-urls', this.client.url, '--advertise-client-urls', this.client.url],
      ...more,
    ])
    this.#runs.push(run)
    return run
  }
}

export function listOf(...machines: readonly Machine[]): string {
  return machines.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(',')
}

/** Returns machines whose flags list all of them. */
export async function machinesFor<const Names extends readonly string[]>(
  ...names: Names
): Promise<{ [At in keyof Names]: Machine } & Machine[]> {
  const ports = await freePorts(2 * names.length)
  const all = names.map((name) => new Machine(name, ports.pop() ?? 0, ports.pop() ?? 0))
  for (const one of all) one.cluster = listOf(...all)
  return all as never
}

export function ready(...runs: readonly Program[]): Promise<unknown> {
  return Promise.all(runs.map((run) => run.says(/ready to serve client requests/)))
}

export function stopAll(machines: readonly Machine[], signal?: NodeJS.Signals): Promise<unknown> {
  return Promise.all(machines.map((one) => one.stop(signal)))
}

/** Returns the id of the cluster, and its members in the order of their names. */
export async function membersAt(client: JsonClient) {
  const { header, members } = await client.call('cluster/member/list')
  const byName = (a: { name?: string }, b: { name?: string }) =>
    `${a.name}`.localeCompare(`${b.name}`)
  return { clusterId: header.cluster_id, members: members.sort(byName) }
}
