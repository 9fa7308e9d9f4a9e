/** Three members with the flags of etcd, and what Linux counts of their CPU time and memory. */
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { type Delayed, makeDirectory } from '../load/group.mjs'
import { MissingPeer } from '../peers/line-process.mjs'

export const packages = 'etcd-server golang-go golang-etcd-server-dev'

const size = 3

const profiles = process.env.KONTIKI_BENCH_PROFILES

/** Returns the command of `kontiki-etcd` on a binary of Node. */
export function kontikiOn(node: string = process.execPath): string[] {
  const flags = profiles === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profiles}`]
  return [node, ...flags, fileURLToPath(new URL('../../bin/etcd.js', import.meta.url))]
}

/** Returns the certificate, the key and the authority in a folder of `kontiki certs`. */
export function tlsFilesOf(certificates: string, name: string): string[] {
  return ['tls.crt', 'tls.key', 'ca.crt'].map((file) => join(certificates, name, file))
}

export class EtcdServers {
  readonly endpoints: readonly string[]
  readonly servers: Program[]
  readonly #commands: readonly string[][]
  readonly #directory = makeDirectory('etcd')

  /** With certificates for e0, e1 and e2, all connections have TLS and need certificates. */
  static async start(
    command: readonly string[],
    certificates?: string,
    delayed?: Delayed,
  ): Promise<EtcdServers> {
    const ports = await freePorts(2 * size)
    const reachedAt = (await delayed?.(ports.slice(size))) ?? ports.slice(size)
    const cluster = new EtcdServers(command, [...ports, ...reachedAt], certificates)
    if (cluster.servers.every(({ child }) => child.pid !== undefined)) return cluster
    await cluster.stop()
    const install = `apt-get install -y --no-install-recommends ${packages}`
    throw new MissingPeer(`there is no ${command[0]}; install etcd with: ${install}`)
  }

  /** `ports` has those for clients, those for peers, and those at which the peers are reached. */
  private constructor(command: readonly string[], ports: readonly number[], certificates?: string) {
    const urls = ports.map((port) => `${certificates ? 'https' : 'http'}://127.0.0.1:${port}`)
    const peers = urls.slice(2 * size)
    this.endpoints = urls.slice(0, size)
    this.#commands = this.endpoints.map((endpoint, number) => [
      ...command,
      `--name=e${number}`,
      `--data-dir=${this.#directory}/e${number}`,
      `--listen-peer-urls=${urls[size + number]}`,
      `--initial-advertise-peer-urls=${peers[number]}`,
      `--listen-client-urls=${endpoint}`,
      `--advertise-client-urls=${endpoint}`,
      `--initial-cluster=${peers.map((url, at) => `e${at}=${url}`).join()}`,
      '--log-level=fatal',
      '--logger=zap',
      ...(certificates ? tlsFlagsOf(tlsFilesOf(certificates, `e${number}`)) : []),
    ])
    this.servers = this.#commands.map((one) => new Program(one))
  }

  /** The CPU time of all threads of all members, in microseconds. */
  get cpuUs(): number {
    return this.cpuUsOf(this.servers)
  }

  cpuUsOf(servers: readonly Program[]): number {
    return sumOfThreads(servers, 'schedstat', /^\d+/) / 1000
  }

  /** How often the threads of all members have waited, and so were woken. */
  get wakeUps(): number {
    return sumOfThreads(this.servers, 'status', /(?<=\nvoluntary_ctxt_switches:\s+)\d+/)
  }

  /** The resident memory of all members. */
  get residentMiB(): number {
    return sum(this.servers, (process) => numberIn(`${process}/status`, /(?<=VmRSS:\s+)\d+/) / 1024)
  }

  /** Starts a member again once it has ended. */
  async restart(number: number): Promise<void> {
    await this.servers[number]?.ended
    this.servers[number] = new Program(this.#commands[number] ?? [])
  }

  /** Ends all members. With profiles, they end by themselves, and write those. */
  async end(): Promise<void> {
    for (const server of this.servers) server.signal(profiles === undefined ? 'SIGKILL' : 'SIGTERM')
    await Promise.all(this.servers.map(({ ended }) => ended))
  }

  async stop(): Promise<void> {
    await this.end()
    rmSync(this.#directory, { recursive: true, force: true })
  }
}

function sumOfThreads(servers: readonly Program[], file: string, pattern: RegExp): number {
  return sum(servers, (process) => {
    return readdirSync(`${process}/task`).reduce((total, thread) => {
      return total + numberIn(`${process}/task/${thread}/${file}`, pattern)
    }, 0)
  })
}

function sum(servers: readonly Program[], figureOf: (process: string) => number): number {
  return servers.reduce((total, { child }) => total + figureOf(`/proc/${child.pid}`), 0)
}

function tlsFlagsOf([certificate, key, authority]: readonly string[]): string[] {
  return ['--', '--peer-'].flatMap((prefix) => [
    `${prefix}cert-file=${certificate}`,
    `${prefix}key-file=${key}`,
    `${prefix}trusted-ca-file=${authority}`,
    `${prefix}client-cert-auth`,
  ])
}

function numberIn(file: string, pattern: RegExp): number {
  return Number(pattern.exec(readFileSync(file, 'utf8'))?.[0])
}
