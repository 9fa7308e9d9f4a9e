/** A cluster of `kontiki serve` or of etcd, with the commands of its own command line. */

import { SizedMember } from '../etcd/sized-store.ts'
import { kontiki } from './programs.ts'
import { listOf } from './repetition.ts'
import {
  followerAmong,
  type GatewayMember,
  ServedMember,
  startServed,
  untilOpen,
} from './served-cluster.ts'
import type { Trial } from './trial.ts'

export interface EtcdCluster {
  readonly members: readonly GatewayMember[]
  /** Waits for a leader, and chooses the member that the commands address: a follower, if any. */
  ready(): Promise<GatewayMember>
  etcdctl(...words: readonly string[]): Promise<string>
  /** Runs a command that needs no server: the first on Kontiki, the second on etcd. */
  offline(own: readonly string[], theirs: readonly string[]): Promise<string>
  /** Runs a command of `kontiki` on Kontiki's servers, or one of `etcdctl` on etcd's. */
  online(own: readonly string[], theirs: readonly string[]): Promise<string>
  addMember(): Promise<GatewayMember>
}

function etcdctlAt(trial: Trial, member: GatewayMember, words: readonly string[]): Promise<string> {
  const flags = [`--endpoints=${member.clientUrl}`, '--command-timeout=120s']
  return trial.command(['etcdctl', ...flags, ...words])
}

export async function startOwnCluster(trial: Trial): Promise<EtcdCluster> {
  const members = await startServed(trial, 'm', false)
  let chosen = members[0] as ServedMember
  const offline = (words: readonly string[]) => trial.command(kontiki(...words))
  const online = (words: readonly string[]) => offline([...words, '--servers', chosen.address])
  return {
    members,
    async ready() {
      chosen = await followerAmong(members)
      return chosen
    },
    etcdctl: (...words) => etcdctlAt(trial, chosen, words),
    offline,
    online,
    async addMember() {
      const added = await ServedMember.named(trial, 'added')
      added.start([added], '--join')
      await untilOpen(Number(added.address.split(':')[1]))
      await online(['member', 'add', `${added.name}=${added.address}`])
      return added
    },
  }
}

export async function startEtcdCluster(trial: Trial): Promise<EtcdCluster> {
  // By default, etcd refuses a new member for five seconds after a restart.
  const command = ['etcd', '--strict-reconfig-check=false']
  const named = async (name: string): Promise<SizedMember> => {
    const member = await SizedMember.named(name)
    trial.atEnd(() => member.stop('SIGKILL'))
    return member
  }
  const members = await Promise.all(listOf(trial.members, (at) => named(`m${at}`)))
  for (const member of members) {
    const others = members.filter((other) => other !== member)
    member.start(command, trial.directory, others, 'new')
  }
  let chosen = members[0] as SizedMember
  const etcdctl = (...words: readonly string[]) => etcdctlAt(trial, chosen, words)
  return {
    members,
    async ready() {
      chosen = await followerAmong(members)
      return chosen
    },
    etcdctl,
    offline: (_, words) => etcdctl(...words),
    online: (_, words) => etcdctl(...words),
    async addMember() {
      const added = await named('added')
      await etcdctl('member', 'add', added.name, '--peer-urls', added.peerUrl)
      added.start(command, trial.directory, members)
      return added
    },
  }
}
