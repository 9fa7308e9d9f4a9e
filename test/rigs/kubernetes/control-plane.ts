/** Three members of Kontiki, and the API server, controller manager and scheduler on them. */
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { HttpsClient } from './https.ts'
import { Machine, withFlags } from './kubeadm.ts'
import { Member, patienceMs } from './members.ts'
import { Pod } from './pod.ts'

export class ControlPlane {
  readonly members: readonly Member[]
  readonly apiServer: Pod
  readonly api: HttpsClient
  readonly #controllers: readonly Pod[]

  private constructor(first: Machine, members: Member[], apiServer: Pod, controllers: Pod[]) {
    this.members = members
    this.apiServer = apiServer
    this.api = new HttpsClient(first.url(6443), first.administrator)
    this.#controllers = controllers
  }

  /** Writes the files, and starts nothing. */
  static async prepare(folder: string, version: string): Promise<ControlPlane> {
    const first = await machineOf('a', folder)
    const members: Member[] = []
    for (const machine of [first, await machineOf('b', folder), await machineOf('c', folder)]) {
      await machine.prepare(version, machine === first ? undefined : first)
      members.push(new Member(machine, await machine.command('etcd'), first.etcdClient))
    }
    const podOf = async (name: string, ...flags: readonly string[]): Promise<Pod> => {
      const command = await first.command(`kube-${name}`)
      return new Pod(name, folder, withFlags(command, '--bind-address=127.0.0.1', ...flags))
    }
    const apiServer = await podOf(
      'apiserver',
      `--etcd-servers=${members.map(({ machine }) => machine.url(2379)).join(',')}`,
      // The service `kubernetes` cannot have an address on loopback.
      '--endpoint-reconciler-type=none',
      // The cache begins anew with each start. Without it, a watch continues in Kontiki's history.
      '--watch-cache-sizes=configmaps#0',
      // The usual five minutes are longer than an API server lives here.
      '--etcd-compaction-interval=30s',
    )
    const controllers = [
      await podOf('controller-manager', '--secure-port=0', `--flex-volume-plugin-dir=${folder}/v`),
      await podOf('scheduler', '--secure-port=0'),
    ]
    return new ControlPlane(first, members, apiServer, controllers)
  }

  async start(): Promise<void> {
    const [first, ...others] = this.members as [Member, ...Member[]]
    await first.run()
    for (const member of others) await member.join(first)
    await this.runApiServer()
    for (const controller of this.#controllers) controller.start()
  }

  async runApiServer(): Promise<void> {
    this.apiServer.start()
    await waitFor('the API server is ready', () => this.api.text('GET', '/readyz'), patienceMs, 500)
  }

  /**
   * Throws if a member or the API server has ended by itself. A controller does that when it cannot
   * renew its lease, and is started again, as by the kubelet.
   */
  supervise(): void {
    for (const { name, death } of [...this.members, this.apiServer]) {
      if (death !== null) throw new Error(`${name} has ended ${death}`)
    }
    for (const controller of this.#controllers) if (controller.death !== null) controller.start()
  }

  /** Returns the members, with the leader first. */
  byRole(): Promise<[Member, Member, Member]> {
    const look = async (): Promise<[Member, Member, Member] | null> => {
      const leads = await Promise.all(
        this.members.map((one) => one.metric('etcd_server_is_leader')),
      )
      const at = leads.indexOf(1)
      if (at < 0) return null
      return [...this.members.slice(at), ...this.members.slice(0, at)] as [Member, Member, Member]
    }
    return waitFor('a member leads', look, patienceMs, 200)
  }

  async kill(): Promise<void> {
    const pods = [...this.#controllers, this.apiServer, ...this.members]
    await Promise.all(pods.map((pod) => pod.stop('SIGKILL')))
  }
}

async function machineOf(name: string, folder: string): Promise<Machine> {
  const usual = [2379, 2380, 2381, 6443]
  const free = await freePorts(usual.length)
  return new Machine(name, folder, Object.fromEntries(free.map((port, at) => [usual[at], port])))
}
