/**
 * The liveness phase of ALPO's simulation, without faults. Either every server is up, or a random
 * majority while the others stay down, and the network between them works. Within a time limit they
 * must elect a leader that commits a new entry. If they do not, the report explains it from the
 * logs.
 */
import { among } from '@kontiki/testing/internal/sim/portable.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { type AlpoState, isCompleteEnough } from '../alpo/index.ts'
import type { AlpoView } from './checkers.ts'
import type { AlpoMachine, AlpoWorld } from './world.ts'

/**
 * Time limit in maximum election timeouts. For Raft, 200 is the limit for each step. Here it covers
 * the whole phase, because an election that both sides refuse never leads to progress.
 */
const boundTimeouts = 200

/** If no server can be elected, the phase ends after this number of further timeouts. */
const patienceTimeouts = 20

export function runLiveness(world: AlpoWorld): void {
  const random = world.random.fork('liveness')
  const core = drawCore(world, random)
  world.director = null
  heal(world, core)
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as Milliseconds
  const began = world.now
  const committed = world.checkers.ledger.lastIndex
  const { elections } = world
  let stuckSince: number | null = null
  while (world.breach === null && world.now < began + boundTimeouts * timeoutMs) {
    const leader = core.find(({ state }) => state?.role.kind === 'leader')
    if (leader !== undefined) world.propose(leader)
    world.run(world.now + timeoutMs)
    if (world.checkers.ledger.lastIndex > committed && leader !== undefined) return
    if (!isStuck(statesOf(core))) stuckSince = null
    else stuckSince ??= world.now
    if (stuckSince !== null && world.now > stuckSince + patienceTimeouts * timeoutMs) break
  }
  if (world.breach === null)
    world.fail('liveness', whyNot(world, core, world.elections - elections))
}

/** Draws the servers that stay up: usually the smallest majority, sometimes all. */
function drawCore({ servers }: AlpoWorld, random: Random): AlpoMachine[] {
  const majority = Math.floor(servers.length / 2) + 1
  const count = random.pick([majority, majority, majority, servers.length])
  return random.shuffle(servers).slice(0, count)
}

function heal(world: AlpoWorld, core: readonly AlpoMachine[]): void {
  world.network.calm(among(core.map(({ place }) => place)))
  for (const machine of world.servers) {
    if (core.includes(machine)) {
      machine.clock.setRate(1)
      machine.unpause()
      if (!machine.isUp) machine.start()
    } else {
      machine.crash('kill')
    }
  }
  world.tell(-1, `no more faults among ${core.map(({ id }) => id).join(', ')}`)
}

/** Returns the states of the servers that run. */
export function statesOf(machines: readonly AlpoView[]): AlpoState[] {
  return machines.flatMap(({ state }) => (state === null ? [] : [state]))
}

function whyNot({ serverIds }: AlpoWorld, core: readonly AlpoMachine[], elections: number): string {
  const states = statesOf(core)
  const who = core.length === serverIds.length ? 'all servers' : core.map(({ id }) => id).join(', ')
  const are = `with ${who} of ${serverIds.length} running and a good network`
  if (isStuck(states)) return `${are}, no server can ever be elected: ${lastEntries(states)}`
  const able = electable(states).join(', ') || 'no server'
  return `${are}, no new entry is committed after ${elections} elections; ${able} can be elected`
}

// The servers that can still win an election. A server needs the votes of a majority of the cluster
// map, and a voter always refuses if its own log is larger in either item. So the logs alone
// decide, and they do not change while there is no leader.

/** The running servers for which a majority of all servers would vote. */
export function electable(running: readonly AlpoState[]): ServerId[] {
  return running.filter((state) => isElectable(state, running)).map(({ serverId }) => serverId)
}

function isElectable({ log, clusterMap }: AlpoState, running: readonly AlpoState[]): boolean {
  const candidate = { lastLogId: log.lastIndex, lastTerm: log.lastTerm }
  const voters = running.filter((voter) => isCompleteEnough(candidate, voter.log))
  return 2 * voters.length > clusterMap.length
}

/**
 * Whether the cluster can never have a leader again, even with a perfect network: a majority is
 * running, the latest term has no leader, and no server can be elected.
 */
export function isStuck(running: readonly AlpoState[]): boolean {
  const [first] = running
  if (first === undefined || 2 * running.length <= first.clusterMap.length) return false
  const latest = Math.max(...running.map(({ currentTerm }) => currentTerm))
  const isLed = running.some(
    ({ role, currentTerm }) => role.kind === 'leader' && currentTerm === latest,
  )
  return !isLed && electable(running).length === 0
}

/** Lists the last entry of each log, which shows why the servers refuse each other. */
export function lastEntries(running: readonly AlpoState[]): string {
  return running
    .map(({ serverId, log }) => `${serverId}'s log ends at ${log.lastIndex}@${log.lastTerm}`)
    .join(', ')
}
