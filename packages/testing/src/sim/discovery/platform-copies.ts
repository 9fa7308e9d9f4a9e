/**
 * Starts instances on copies of data directories, and checks that at most one clone participates.
 */

import { incarnationOf } from 'kontiki/internal/consensus/raft/index.js'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import { Platform } from './platform.ts'
import { ForeignInstance } from './platform-foreign-instance.ts'

export class CopiedDirectories extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('copies')
  /** Instances of a second service, whose container image includes a developer's data directory. */
  #imageClones: ForeignInstance[] = []

  begin(): void {
    const common = { id: 'laptop', size: 3, dnsName: 'image.test' }
    const laptop = new ForeignInstance(this.world, { ...common, name: 'laptop', lookUp: null })
    laptop.start()
    this.world.later(1000, () => laptop.close(() => this.#deployImage(laptop, common)))
  }

  pending(): string | null {
    const leaders = this.#imageClones.filter(({ hasLed }) => hasLed)
    const names = leaders.map(({ name }) => name).join(' and ')
    if (checking('only one copy of a directory serves', leaders.length > 0) && leaders.length > 1)
      this.world.fail('one cluster', `${names} serve copies of one directory`)
    const undecided = this.#imageClones.find(({ hasLed, hasWithdrawn }) => !hasLed && !hasWithdrawn)
    if (undecided !== undefined) return `${undecided.name} neither serves nor withdraws`
    return this.#imageClones.length > 0 && leaders.length === 0 ? 'all clones have withdrawn' : null
  }

  *afterRecovery(): Script {
    const platform = this.world.workload(Platform) as Platform
    for (const pod of this.#imageClones.splice(0)) pod.crash('kill')
    if (this.#random.chance(0.3)) yield* this.#cloneVolume(platform)
    if (this.#random.chance(0.3))
      yield* this.restoreOldVolume(platform, this.#random.pick(platform.members))
  }

  /** Restarts a follower on an older snapshot of its volume, which the member must repair. */
  *restoreOldVolume(platform: Platform, server: WorldServer): Script {
    const { world } = this
    const { leader } = world
    if (platform.size < 3 || world.options.hasLedger || server === leader || !server.isActive)
      return
    const lastIndex = server.state?.log.lastIndex ?? 0
    const copy = server.disk.copy()
    // Wait until the leader has seen newer acknowledgements, so that it can detect the rollback.
    yield* world.waitUntil(() => {
      const role = leader?.state?.role
      if (role?.kind !== 'leader' || (role.peers.get(server.id)?.matchIndex ?? 0) > lastIndex)
        return null
      return `${server.id} acknowledges nothing new`
    })
    if (world.isOver || leader?.state?.role.kind !== 'leader') return
    // The leader cannot tell which of a learner's two directories sent an acknowledgement. That
    // learner must catch up without a rebuild, which Raft's checkers would take for a loss of data.
    const isUnlisted = incarnationOf(leader.state.configuration, server.id) === null
    if (isUnlisted && world.faults.has(server.name, 'displaced', 0)) world.checkers = null
    server.crash('kill')
    server.disk.putBack(copy)
    server.isOutdated = world.checkers !== null
    server.recordDamage()
    world.tell(`the directory of ${server.id} is restored, with entries through ${lastIndex}`)
    platform.restart(server)
    yield* world.waitForRecovery('the restoration of a directory')
  }

  /** Clones the volume of a running member, and starts a second instance on it. */
  *#cloneVolume(platform: Platform): Script {
    const { world } = this
    const original = this.#random.pick(platform.members)
    // The clone runs only the store, so it could not open the ledger's files.
    if (world.options.hasLedger || !original.isActive) return
    const lookUp = (): readonly string[] | Error => platform.names.answer()
    const settings = { id: original.id, name: 'clone', size: platform.size, dnsName: '', lookUp }
    const clone = new ForeignInstance(world, settings)
    clone.disk.putBack(original.disk.copy())
    clone.start()
    platform.names.addStale(clone.address, 6000)
    yield* world.waitUntil(() => {
      const isHeard = (clone.state?.commitIndex ?? 0) > (original.state?.commitIndex ?? 0)
      if (clone.hasLed || isHeard)
        world.fail('one cluster', `a copy of ${original.id} participates`)
      return clone.hasWithdrawn ? null : `the copy of ${original.id} does not withdraw`
    })
    world.marks.hit('copy of a directory gave way to its twin')
    // Keep the clone running for a while, to check that the original stays a member meanwhile.
    yield* world.wait(5000)
    clone.crash('kill')
    yield* world.waitForRecovery('a copy of a directory')
  }

  #deployImage(
    laptop: ForeignInstance,
    common: { id: string; size: number; dnsName: string },
  ): void {
    const { world } = this
    const random = this.#random
    const listedAt = world.now + random.pick([0, 4000])
    const lookUp = (): string[] => (world.now < listedAt ? [] : pods.map(({ address }) => address))
    const pods = ['pod1', 'pod2', 'pod3'].map((name) => {
      return new ForeignInstance(world, { ...common, name, lookUp })
    })
    const withinMs = random.pick([0, 2000, 9000])
    for (const pod of pods) {
      pod.disk.putBack(laptop.disk.copy())
      world.later(random.between(0, withinMs), () => pod.start())
    }
    if (random.chance(0.5)) {
      const links = [['pod1', 'pod2'] as const, ['pod2', 'pod1'] as const]
      for (const [from, to] of links) world.connections.block(from, to)
      world.later(random.between(0, 10_000), () => {
        for (const [from, to] of links) world.connections.unblock(from, to)
      })
    }
    this.#imageClones = pods
    world.marks.hit('image with a data directory deployed')
  }
}
