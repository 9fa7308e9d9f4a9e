/** The members of Kontiki. They start with kubeadm's command, and join as with `kubeadm join`. */
import { rmSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { HttpsClient, type Identity } from './https.ts'
import { type Machine, withFlags } from './kubeadm.ts'
import { Pod } from './pod.ts'

/** The path from the compiled file. */
const etcd = fileURLToPath(new URL('../../../bin/etcd.js', import.meta.url))

/** How long kubeadm waits for a part of the control plane. */
export const patienceMs = 240_000

interface Listed {
  readonly ID: string
  readonly name?: string
  readonly peerURLs: readonly string[]
  readonly isLearner?: boolean
}

export class Member extends Pod {
  readonly machine: Machine
  readonly #gateway: HttpsClient

  constructor(machine: Machine, [, ...flags]: readonly string[], client: Identity) {
    super(`etcd-${machine.name}`, machine.folder, [process.execPath, etcd, ...flags])
    this.machine = machine
    this.#gateway = new HttpsClient(machine.url(2379), client)
  }

  /** Starts the member, and waits for the probe of its pod. */
  async run(): Promise<void> {
    this.start()
    await this.ready()
  }

  async ready(): Promise<void> {
    const probe = `${this.machine.url(2381, 'http')}/readyz`
    await waitFor(`${this.name} is ready`, async () => (await fetch(probe)).ok, patienceMs, 200)
  }

  /** Adds this member as a learner, starts it without data, and promotes it. */
  async join(other: Member): Promise<void> {
    const add = { peerURLs: [this.machine.url(2380)], isLearner: true }
    await this.#change(other, 'add', (own) => (own === undefined ? add : null))
    const entries = (await other.#members()).map(({ name, peerURLs }) => {
      return `${name || this.machine.name}=${peerURLs[0]}`
    })
    const flags = [`--initial-cluster=${entries.join(',')}`, '--initial-cluster-state=existing']
    this.command = withFlags(this.command, ...flags)
    this.start()
    await this.#change(other, 'promote', (own) => (own?.isLearner ? { ID: own.ID } : null))
    await this.ready()
  }

  /** Loses the machine with its data, and removes its member. */
  async lose(other: Member): Promise<void> {
    await this.stop('SIGKILL')
    rmSync(this.machine.dataDir, { recursive: true })
    await this.#change(other, 'remove', (own) => (own === undefined ? null : { ID: own.ID }))
  }

  /** Returns a value of `/metrics`. */
  async metric(name: string): Promise<number> {
    const text = await (await fetch(`${this.machine.url(2381, 'http')}/metrics`)).text()
    return Number(new RegExp(`^${name} (.*)`, 'm').exec(text)?.[1])
  }

  /** Returns the checksum of the history up to a revision, and where that history begins. */
  async hash(revision: number): Promise<string> {
    type Answer = { hash: number; compact_revision?: string }
    const answer = await this.#gateway.json<Answer>('POST', '/v3/maintenance/hashkv', { revision })
    return `${answer.hash} from ${answer.compact_revision}`
  }

  async #members(): Promise<Listed[]> {
    const path = '/v3/cluster/member/list'
    const list = await this.#gateway.json<{ members: Listed[] }>('POST', path, {
      linearizable: true,
    })
    return list.members
  }

  /** Repeats a change of this member until `needed` returns no request. */
  async #change(
    through: Member,
    verb: string,
    needed: (own: Listed | undefined) => object | null,
  ): Promise<void> {
    const isDone = async (): Promise<boolean> => {
      const members = await through.#members()
      const body = needed(members.find((one) => one.peerURLs[0] === this.machine.url(2380)))
      if (body !== null) await through.#gateway.text('POST', `/v3/cluster/member/${verb}`, body)
      return body === null
    }
    await waitFor(`${verb} ${this.name}`, isDone, patienceMs, 200)
  }
}
