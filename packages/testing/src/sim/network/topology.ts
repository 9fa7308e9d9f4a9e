/** Ways to split a network, as lists of links to cut or clog. Each link is one direction. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Link } from './messages.ts'

export function places(servers: number): number[] {
  return Array.from({ length: servers }, (_, place) => place)
}

/** All links from a server in `from` to a server in `to`. */
export function oneWay(from: readonly number[], to: readonly number[]): Link[] {
  return from.flatMap((a) => to.filter((b) => b !== a).map((b) => ({ from: a, to: b })))
}

/** All links between the two groups, in both directions. */
export function bothWays(a: readonly number[], b: readonly number[]): Link[] {
  return [...oneWay(a, b), ...oneWay(b, a)]
}

/** All links between these servers. */
export function among(group: readonly number[]): Link[] {
  return oneWay(group, group)
}

/** Splits the servers into two random groups of at least one. There must be two servers or more. */
export function twoGroups(random: Random, servers: number): [number[], number[]] {
  const shuffled = random.shuffle(places(servers))
  const size = random.integer(1, servers - 1)
  return [shuffled.slice(0, size), shuffled.slice(size)]
}

/**
 * The links to cut so that two groups are connected only through one server. There must be three
 * servers or more.
 */
export function bridge(random: Random, servers: number): Link[] {
  const [, ...rest] = random.shuffle(places(servers))
  const size = random.integer(1, rest.length - 1)
  return bothWays(rest.slice(0, size), rest.slice(size))
}

/** The links between one to three random pairs of servers. */
export function randomPairLinks(random: Random, servers: number): Link[] {
  const pairs = places(servers).flatMap((a) => places(a).map((b) => ({ a, b })))
  const count = random.integer(1, Math.min(3, pairs.length))
  return random
    .shuffle(pairs)
    .slice(0, count)
    .flatMap(({ a, b }) => bothWays([a], [b]))
}

/** Splits the servers into one server and all others. */
export function splitOffServer(server: number, servers: number): [number[], number[]] {
  return [[server], places(servers).filter((place) => place !== server)]
}
