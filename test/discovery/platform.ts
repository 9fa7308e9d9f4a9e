/** A platform that runs pod.mjs on the hosts of a private network, and lists them in the DNS. */
import { cpSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { Random } from 'kontiki/internal/base/random.js'
import { expect } from 'vitest'
import { type Program, Workplace } from '../harness/running.ts'
import { waitFor } from '../harness/waiting.ts'
import { addressOf, PrivateNetwork } from './private-network.ts'

export interface Pod {
  readonly label: string
  readonly host: number
  readonly dataDir: string
  readonly program: Program
}

interface Status {
  readonly id: string
  readonly role: string
  readonly voters: readonly string[]
  readonly learners: readonly string[]
  readonly addresses: Readonly<Record<string, string>>
}

const hosts = [1, 2, 3, 4, 5, 6, 7, 8]
const secret = '5b0e7d91c3a8f4265d17e9b08c4fa362'

/** Returns what a pod has printed after a word. */
export function printed({ program }: Pod, word: string): string[] {
  return program.stdout.match(new RegExp(`(?<=^${word} ).*(?=\\n)`, 'gm')) ?? []
}

export function statusOf(pod: Pod): Status | null {
  return JSON.parse(printed(pod, 'status').at(-1) ?? 'null')
}

export class Platform {
  readonly #workplace = new Workplace()
  readonly network = new PrivateNetwork(this.#workplace.folder, hosts)
  /** Each pod that has ever had the settings of the cluster. */
  readonly all: Pod[] = []
  /** The pods that should be members. */
  members: Pod[] = []
  /** Hosts that the name lists in addition to those of the members. */
  stale: number[] = []
  /** While this is true, the name has no records. */
  isLate = false
  size = 3
  readonly random: Random
  readonly #started: Pod[] = []
  #directories = 0

  constructor(random: Random) {
    this.random = random
  }

  newDirectory(): string {
    return join(this.#workplace.folder, `data${this.#directories++}`)
  }

  freeHost(): number {
    const taken = this.#started.filter(({ program }) => program.isRunning).map(({ host }) => host)
    return this.random.pick(hosts.filter((host) => !taken.includes(host)))
  }

  publish(): void {
    const listed = [...this.stale, ...this.members.map(({ host }) => host)]
    this.network.publish('members.shop.test', this.isLate ? [] : listed)
  }

  /** Starts a process with these settings. */
  run(host: number, dataDir: string, settings: object, variables?: NodeJS.ProcessEnv): Pod {
    const label = `pod${this.#started.length}`
    const all = JSON.stringify({ dataDir, segmentBytes: 2 ** 18, ...settings })
    const command = [process.execPath, join(import.meta.dirname, 'pod.mjs'), label, all]
    const pod = { label, host, dataDir, program: this.network.run(host, command, variables) }
    this.#started.push(pod)
    return pod
  }

  get settings(): object {
    return { discover: 'dns://members:7101', secret, size: this.size, replaceAfterMs: 3000 }
  }

  /** Starts a process with the settings of the cluster, but does not list it. */
  launch(host: number = this.freeHost(), dataDir: string = this.newDirectory()): Pod {
    const pod = this.run(host, dataDir, this.settings)
    this.all.push(pod)
    return pod
  }

  add(host?: number, dataDir?: string): Pod {
    const pod = this.launch(host, dataDir)
    this.members.push(pod)
    this.publish()
    return pod
  }

  /** The name still lists the pods until the next one is added. */
  async stop(signal: 'SIGTERM' | 'SIGKILL', ...pods: Pod[]): Promise<void> {
    this.members = this.members.filter((pod) => !pods.includes(pod))
    for (const { program } of pods) program.signal(signal)
    for (const { program } of pods) {
      const { status, stderr } = await program.end()
      if (signal === 'SIGTERM') expect(status, stderr).toBe(0)
    }
  }

  /** Copies the directory of a pod, as a snapshot of its volume would. */
  copy({ program, dataDir }: Pod, to: string = this.newDirectory()): string {
    program.signal('SIGSTOP')
    rmSync(to, { recursive: true, force: true })
    cpSync(dataDir, to, { recursive: true, filter: (path) => !basename(path).startsWith('lock') })
    program.signal('SIGCONT')
    return to
  }

  async ready(...pods: Pod[]): Promise<void> {
    await Promise.all(pods.map(({ program }) => program.shows(/^ready$/m)))
  }

  /** Waits until each of the pods has had two further writes acknowledged. */
  async writes(...pods: Pod[]): Promise<void> {
    for (const [pod, before] of pods.map((one) => [one, printed(one, 'written').length] as const)) {
      await pod.program.find('a write', () => printed(pod, 'written')[before + 1])
    }
  }

  /** Waits until exactly the pods are members, at their addresses, and `size` of them vote. */
  async whole(): Promise<void> {
    await this.ready(...this.members)
    await waitFor(`${this.size} voters, and no member but the pods`, () => {
      const expected = this.members.map((pod) => [statusOf(pod)?.id, `${addressOf(pod.host)}:7101`])
      for (const status of this.members.map(statusOf)) {
        expect(status?.addresses).toEqual(Object.fromEntries(expected))
        expect(status?.voters).toHaveLength(this.size)
        expect(status?.learners).toHaveLength(this.members.length - this.size)
      }
      return true
    })
    await this.writes(...this.members)
  }

  /** The last lines of each pod that runs, for a failure. */
  get logs(): string {
    const running = this.#started.filter(
      (pod) => pod.program.isRunning || this.members.includes(pod),
    )
    const lines = running.flatMap((pod) => {
      const last = [...pod.program.errors.slice(-8), JSON.stringify(statusOf(pod))]
      return last.map((line) => `${pod.label} on host ${pod.host}: ${line}`)
    })
    return lines.join('\n')
  }

  async close(): Promise<void> {
    await Promise.all(this.#started.map(({ program }) => program.kill()))
    await this.network.close()
    this.#workplace.remove()
  }
}
