/** Converts the ids of servers and clusters to etcd's ids and names. */
import { createHash } from 'node:crypto'
import {
  addressProblem,
  isServerName,
  listedServers,
  nameBytesMax,
  quoted,
  serversMax,
} from 'kontiki/internal/base/server-address.js'

/** Matches the tag at the end of a server id: `.v` (voter) or `.l` (learner), then etcd's id. */
const tagPattern = /\.([vl])([0-9a-f]{16})$/

export function tagOf(hexId: string, votes: boolean): string {
  return `.${votes ? 'v' : 'l'}${hexId.padStart(16, '0')}`
}

/** Returns the name of a member. It is empty until its server has started. */
export function nameOf(serverId: string): string {
  return serverId.replace(tagPattern, '')
}

/** Returns why a member cannot have this name, or null. Its id must have room for a tag. */
export function memberNameProblem(name: string): string | null {
  const tag = tagOf('', true)
  if (isServerName(name + tag)) return null
  const rule = `at most ${nameBytesMax - tag.length} bytes, and no space, comma or '='`
  return `must have names with ${rule}; one is ${quoted(name)}`
}

/** Parses `id=host:port,…`. etcd allows more names than `--servers` does, such as `etcd/0`. */
export function readMembers(list: string): { readonly id: string; readonly address: string }[] {
  const rules = { file: null, serversMax, nameProblem: () => null, addressProblem }
  return listedServers([list.split(',')], rules).map(({ id, address }) => {
    return { id: id ?? address, address }
  })
}

/** Whether a server was added as a voter. Clients never see it as a learner. */
export function wantsVote(serverId: string): boolean {
  return tagPattern.exec(serverId)?.[1] === 'v'
}

/** Returns etcd's id of a server or a cluster, which has 64 bits. */
export function idOf(name: string): bigint {
  const hexId = tagPattern.exec(name)?.[2]
  if (hexId !== undefined) return BigInt(`0x${hexId}`)
  return createHash('sha256').update(name).digest().readBigUInt64BE()
}

/**
 * Returns the id that etcd clients see for a cluster. An id in a tag is kept as it is. Other ids
 * are raised to 16 hex digits, because etcdctl pads shorter ones with spaces, which breaks scripts.
 */
export function clusterIdOf(name: string): bigint {
  const id = idOf(name)
  return id < 2n ** 60n && !tagPattern.test(name) ? id + 2n ** 60n : id
}
