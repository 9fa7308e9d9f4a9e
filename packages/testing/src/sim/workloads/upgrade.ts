/**
 * A rolling upgrade from version 1 to version 2 of the on-disk state machine, during the faults.
 * Version 2 must not become active while a member runs version 1, and must be active in the end.
 */

import type { HostPlan } from 'kontiki/internal/cluster/host/index.js'
import { type ServerId, serversOf } from 'kontiki/internal/consensus/raft/index.js'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import { type Workload, WorldPart } from '../hosts/workload.ts'
import { activeVersion } from './ledger.ts'

export class Upgrade extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('upgrade')
  /** The members when the upgrade began; null before the upgrade. */
  #membersBeforeUpgrade: readonly ServerId[] | null = null
  #isNewVersionActive = false

  begin(): void {
    const { world } = this
    world.later(this.#random.between(0, world.options.safetyMs / 2), () => this.#restartNext())
  }

  plan(server: WorldServer, plan: HostPlan): HostPlan {
    if (this.#membersBeforeUpgrade !== null) server.version = 2
    return plan
  }

  afterTurn(server: WorldServer): void {
    if (this.#isNewVersionActive || server.version < 2 || activeVersion(this.world, server) < 2)
      return
    this.#isNewVersionActive = true
    const { world } = this
    world.marks.hit('new version activated after a rolling upgrade')
    // An instance that was no member yet may still run version 1, and must then stop.
    for (const one of world.servers)
      if (one.lives > 0 && one.version < 2)
        world.faults.addOutage(one.name, 'oldProgram', () => one.version < 2)
    checking('a version waits for all members')
    const old = this.#members().find((id) => {
      return this.#membersBeforeUpgrade?.includes(id) === true && world.server(id)?.version === 1
    })
    if (old === undefined) return
    world.fail('promises are kept', `version 2 is active, but the member ${old} has version 1`)
  }

  pending(): string | null {
    const old = this.world.deployment.members.find(
      (server) => activeVersion(this.world, server) < 2,
    )
    return old === undefined ? null : `version 2 is not active on ${old.id}`
  }

  #members(): readonly ServerId[] {
    const { checkers } = this.world
    return checkers === null ? [] : serversOf(checkers.committedConfiguration())
  }

  #restartNext(): void {
    const { world } = this
    const { running, deployment } = world
    // Start only after version 1 is active: the first activation ignores members that are down.
    if (running.some((server) => activeVersion(this.world, server) === 1))
      this.#membersBeforeUpgrade ??= this.#members()
    const old = running.filter(({ version, isActive }) => version === 1 && isActive)
    const wait = (): void => world.later(this.#random.between(50, 1000), () => this.#restartNext())
    if (this.#membersBeforeUpgrade === null || old.length === 0) {
      wait()
      return
    }
    const server = this.#random.pick(old)
    server.close(() => {
      world.later(this.#random.between(0, 300), () => deployment.restart(server))
      wait()
    })
  }
}
