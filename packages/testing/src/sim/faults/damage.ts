/**
 * Loss of data on one server of an operator's cluster: its files are damaged or deleted, or an
 * older copy of its directory starts. The other servers remember what the server has acknowledged
 * (docs/decisions/0008-older-copies-of-a-directory.md). They keep that only in memory, so an older
 * copy starts only after the other faults have ended.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import { isRebuilding, type LogIndex } from 'kontiki/internal/raft'
import { WorldServer } from '../hosts/server.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'
import { Operator } from '../workloads/operator.ts'

/** Warnings of a server that runs with an older copy of its data directory. */
const lossCodes: readonly string[] = ['DATA_LOST', 'OTHER_COPY']

export class Damage implements Workload {
  readonly #world: HostWorld
  readonly #random: Random
  /** The number of restarts still to come while the damaged log is rebuilt. */
  #restartsToCome = 0

  constructor(world: HostWorld) {
    this.#world = world
    this.#random = world.random.fork('damage')
  }

  /** The server that may lose data now: the others are a majority, and no change is under way. */
  get victim(): WorldServer | null {
    const { frail } = this.#world
    const { wanted, isBusy } = this.#world.workload(Operator) as Operator
    if (frail === null || frail.mustRejoin || isBusy) return null
    return wanted.has(frail.id) && wanted.size >= 3 ? frail : null
  }

  empty(server: WorldServer | null = this.victim): void {
    if (server === null) return
    this.#world.nemesis.note('emptiedDisks', server.place, 'loses its data directory')
    this.#restartsToCome = 0
    server.empty()
    server.mustRejoin = true
    // In half of the runs it starts again with its old command line.
    if (this.#random.chance(0.5)) server.start()
  }

  flipBits(server: WorldServer | null = this.victim): void {
    if (server === null) return
    this.#world.nemesis.note('bitFlips', server.place, 'bits on its disk flip')
    server.crash('kill')
    server.isDamaged = true
    // Other files than the log contain its promises. Without them it has to join again.
    const part = this.#random.pick(['', '.log', '.log'])
    for (let bits = this.#random.pick([1, 3, 20]); bits > 0; bits--) server.disk.flipBit(part)
    this.#restartsToCome = this.#random.integer(0, 3)
    server.start()
  }

  /** Restarts a server that has received a part of its log. */
  afterTurn(server: WorldServer): void {
    const { state } = server
    if (this.#restartsToCome === 0 || state === null) return
    if (!isRebuilding(state) || state.log.lastIndex === 0) return
    this.#restartsToCome -= 1
    this.#world.later(this.#random.between(0, 10), () => {
      if (server.isUp) this.#world.marks.hit('server restarted while its log was rebuilt')
      this.#restart(server)
    })
  }

  warned(server: WorldServer, code: string): void {
    if (server.isOutdated && lossCodes.includes(code)) server.mustRejoin = true
  }

  pending(): string | null {
    const outdated = this.#world.servers.find(({ isOutdated }) => isOutdated)
    return outdated === undefined ? null : `${outdated.id} still runs with an older copy`
  }

  afterRecovery(): void {
    const server = this.victim
    if (server === null) return
    const { state } = server
    // The other servers do not remember what a leader has written itself.
    if (state === null || state.role.kind === 'leader' || this.#random.chance(0.5)) this.flipBits()
    else this.#startOlderCopy(server, state.log.lastIndex)
    this.#world.recover(`the loss of data on ${server.id}`)
  }

  #restart(server: WorldServer): void {
    const isPower = this.#random.chance(0.5)
    this.#world.nemesis.crash(
      server,
      isPower ? 'power' : 'kill',
      isPower ? 'powerFailures' : 'kills',
    )
  }

  #startOlderCopy(server: WorldServer, lastIndex: LogIndex): void {
    const world = this.#world
    const copy = server.disk.copy()
    world.tell(`the directory of ${server.id} is copied, with entries through ${lastIndex}`)
    // After this restart, the start count of the copy will not be higher than the original's.
    if (this.#random.chance(0.3)) this.#restart(server)
    world.until(() => {
      return this.#acknowledged(server) > lastIndex ? null : `${server.id} acknowledges nothing new`
    })
    if (world.isOver) return
    const isBeside = this.#random.chance(0.5)
    const second = isBeside ? new WorldServer(world, server.id, server.place, 'copy') : server
    second.crash('kill')
    second.disk.putBack(copy)
    second.startsBy = server.startsBy
    second.isOutdated = true
    second.start()
    if (!isBeside) {
      world.marks.hit('older copy of a data directory put back')
      return
    }
    world.marks.hit('two copies of a data directory ran at once')
    world.run(world.now + this.#random.between(100, 2000))
    second.crash('kill')
    // The refusals of the other servers advise this.
    server.mustRejoin = true
  }

  /** Returns the last committed entry that a leader knows the server to have. */
  #acknowledged({ id }: WorldServer): LogIndex {
    const state = this.#world.leader?.state
    if (state?.role.kind !== 'leader') return 0
    return Math.min(state.role.peers.get(id)?.matchIndex ?? 0, state.commitIndex)
  }
}
