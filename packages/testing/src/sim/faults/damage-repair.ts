/**
 * Damage that the servers must repair without an operator. During the faults, files of a minority
 * are garbled, truncated and deleted, whether or not their servers run. After the recovery, a
 * server starts with a stale data directory, or a running server's directory is deleted, or a
 * majority is damaged. Stale directories are tested only then, because the other servers detect
 * them by acknowledgements that a crash would erase from their memory.
 */

import { bytesEqual } from 'kontiki/internal/base/bytes.js'
import {
  isRebuilding,
  type LogIndex,
  type RaftState,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { checking } from '../hosts/checks.ts'
import {
  damageFile,
  type FileDamage,
  inspectDisk,
  logFiles,
  metadataFiles,
  pendingRepairOf,
} from '../hosts/damage-files.ts'
import type { Fault } from '../hosts/nemesis.ts'
import { WorldServer } from '../hosts/server.ts'
import { type Script, type Workload, WorldPart } from '../hosts/workload.ts'
import { Ledger } from '../workloads/ledger.ts'

export const repairFaults: readonly Fault[] = [
  {
    name: 'cutFiles',
    description: 'a file of a data directory is cut short',
    everyMsOnHosts: { members: 6000, discovery: 12_000, onDisk: 9000 },
    strikeHost: ({ world }) => world.workload(SelfRepair)?.strike('cutFiles', 'cut'),
  },
  {
    name: 'lostFiles',
    description: 'a file of a data directory, or of an on-disk state machine, is deleted',
    everyMsOnHosts: { members: 6000, discovery: 12_000, onDisk: 6000 },
    strikeHost: ({ world }) => world.workload(SelfRepair)?.strike('lostFiles', 'lost'),
  },
  {
    name: 'badBlocks',
    description: 'a sector or a page of a file turns into zeros, or into random bytes',
    everyMsOnHosts: { members: 9000, discovery: 18_000, onDisk: 9000 },
    strikeHost: ({ world, random }) => {
      world.workload(SelfRepair)?.strike('badBlocks', random.pick(['zeroed', 'garbled'] as const))
    },
  },
]

/** How long a majority stays damaged: enough for probes to start and the leader to step down. */
const majorityDamagedMs = 4000

/** The time that a restarted server needs to contact all members. */
const reconnectingMs = 1500

export class SelfRepair extends WorldPart implements Workload {
  readonly #random = this.world.random.fork('repair')
  /** For each data directory, by incarnation, the term in which it began its latest rebuild. */
  readonly #rebuildTerms = new Map<number, Term>()
  /** The `rebuildTerm` of each running server after its previous event. */
  readonly #seenRebuildTerms = new WeakMap<RaftState, Term>()
  /** How many more times to restart a server while it rebuilds its damaged log. */
  #restartsLeft = 0

  /** Picks a server that may lose data now, and that has the files that a repair needs. */
  get #victim(): WorldServer | null {
    const server = this.world.deployment.pickDamageTarget(this.#random)
    return server?.disk.files.has('cluster.copy') ? server : null
  }

  /** Damages a file of a server, which is killed first in half of the cases. */
  strike(fault: string, how: FileDamage, server: WorldServer | null = this.#victim): void {
    if (server === null) return
    const isRestarted = server.isUp && this.#random.chance(0.5)
    if (isRestarted) server.crash('kill')
    const ledger = this.world.workload(Ledger)
    const database = this.world.workloads.find(({ damageDatabase }) => damageDatabase)
    if (database?.damageDatabase !== undefined && this.#random.chance(0.6)) {
      this.world.nemesis.note(fault, server.place, database.damageDatabase(server, how))
    } else if (ledger !== undefined && how === 'lost' && this.#random.chance(0.6)) {
      ledger.loseFiles(server)
      this.world.nemesis.note(fault, server.place, 'the files of its ledger are lost')
    } else {
      const names = this.#random.pick([logFiles, logFiles, metadataFiles])
      this.world.nemesis.note(fault, server.place, this.#damageFileOf(server, names, how))
    }
    this.#restartsLeft = this.#random.integer(0, 3)
    if (isRestarted) server.start()
  }

  afterTurn(server: WorldServer): void {
    if (server.isOutdated || this.#beganRebuild(server)) this.#resumeChecks(server)
    const { state, incarnation } = server
    if (state === null) return
    this.#seenRebuildTerms.set(state, state.rebuildTerm)
    // A rebuild that begins again without `terms.json` may get a lower term. The checkers compare
    // that term with the server's votes.
    const earlier = isRebuilding(state) ? 0 : (this.#rebuildTerms.get(incarnation) ?? 0)
    const known = Math.max(earlier, state.rebuildTerm)
    if (known === 0) return
    this.#rebuildTerms.set(incarnation, known)
    if (
      checking('a server votes only after its rebuild', state.log.lastTerm < known) &&
      !isRebuilding(state)
    ) {
      this.world.fail('durable data is kept', `${server.id} may vote before its log is rebuilt`)
    }
    if (this.#restartsLeft > 0 && isRebuilding(state)) this.#interruptRebuild(server, state)
  }

  started({ name }: WorldServer): void {
    checking('only damaged files are repaired', !this.world.faults.mayHaveLostData(name))
  }

  /** Fails on a repair without injected damage, which would hide a bug of the storage. */
  warned({ name }: WorldServer, code: string, text: string): void {
    const { faults } = this.world
    // An unreadable file is written again, and a full disk makes a snapshot replace the old state.
    const cause = code === 'DAMAGE' ? 'failingDisks' : text.includes('ENOSPC') ? 'fullDisks' : ''
    const hasCause = faults.mayHaveLostData(name) || faults.has(name, cause, 0)
    if ((code === 'DAMAGE' || code === 'REBUILD') && !hasCause)
      this.world.fail('durable data is kept', `${name} needs a repair without damage: ${text}`)
    if (code === 'DAMAGE' && text.endsWith('from memory')) {
      this.world.marks.hit('damaged file written again from memory')
    }
  }

  pending(): string | null {
    for (const server of this.world.deployment.members) {
      if (server.isOutdated) return `${server.id} still runs with a stale data directory`
      if (!this.world.faults.mayHaveLostData(server.name)) continue
      const problem = pendingRepairOf(server)
      if (problem !== null) return `${server.id} is not intact: ${problem}`
    }
    return null
  }

  *afterRecovery(): Script {
    const server = this.#victim
    if (server === null) return
    this.#restartsLeft = 0
    const hasClients = this.world.options.kind === 'members'
    const choice = this.#random.integer(hasClients ? 0 : 3, 4)
    if (choice < 3) yield* this.#startStaleDirectory(server)
    else if (choice === 3) yield* this.#damageMajority()
    else if (server.isActive) {
      this.world.tell(`the directory of ${server.id} is deleted while it runs`)
      server.recordDamage()
      server.disk.wipe()
      yield* this.world.waitForRecovery(`the deletion of the directory of ${server.id}`)
      // Restart it, so that the checkers compare its repaired disk with its acknowledgements.
      server.crash('kill')
      server.start()
    }
    yield* this.world.waitForRecovery(`the loss of data on ${server.id}`)
  }

  #damageFileOf(server: WorldServer, names: RegExp, how: FileDamage): string {
    server.recordDamage()
    return damageFile(server.disk, names, how, this.#random) ?? 'no file is damaged'
  }

  /** Restarts a server in the middle of its rebuild, sometimes without its `terms.json`. */
  #interruptRebuild(server: WorldServer, { log }: RaftState): void {
    if (log.lastIndex === 0 && this.#random.chance(0.9)) return
    this.#restartsLeft -= 1
    this.world.later(this.#random.between(0, 10), () => {
      if (!server.isUp || server.mustRejoin) return
      this.world.marks.hit('server restarted while its log was rebuilt')
      server.crash(this.#random.pick(['kill', 'power'] as const))
      if (this.#random.chance(0.3))
        this.world.tell(this.#damageFileOf(server, /^terms\.json$/, 'lost'))
      server.start()
    })
  }

  *#startStaleDirectory(server: WorldServer): Script {
    const { world } = this
    const lastIndex = server.state?.log.lastIndex ?? 0
    const copy = server.disk.copy()
    world.tell(`the directory of ${server.id} is copied, with entries through ${lastIndex}`)
    // Force a rebuild, so that the server's term exceeds any term that the copy may use.
    if (this.#random.chance(0.5) || server.state?.role.kind === 'leader') {
      server.crash('kill')
      this.#damageAllSegments(server)
      server.start()
      yield* world.waitForRecovery(`the damage on ${server.id}`)
    }
    // A stale directory is detected by the server's acknowledgements, and a leader sends none.
    const isKnown = (): boolean =>
      world.leader === server || this.#acknowledgedIndex(server) > lastIndex
    yield* world.waitUntil(() => (isKnown() ? null : `${server.id} acknowledges nothing new`))
    if (world.isOver || world.leader === server) return
    const isBeside = this.#random.chance(0.3)
    const second = isBeside ? new WorldServer(world, server.id, server.place, 'copy') : server
    second.crash('kill')
    second.disk.putBack(copy)
    second.startsBy = server.startsBy
    second.isOutdated = true
    second.recordDamage()
    second.start()
    if (!isBeside) {
      world.marks.hit('older copy of a data directory put back')
      return
    }
    world.marks.hit('two copies of a data directory ran at once')
    yield* world.wait(this.#random.between(100, 2000))
    second.crash('kill')
    // Restart the original: members that accepted the copy reject it until it has been repaired.
    server.crash('kill')
    server.recordDamage()
    server.start()
    yield* world.wait(reconnectingMs)
  }

  /** Whether a running server has just begun a rebuild that keeps its current log. */
  #beganRebuild({ state }: WorldServer): boolean {
    return state !== null && state.rebuildTerm > (this.#seenRebuildTerms.get(state) ?? Infinity)
  }

  /** Resumes the checks of a server once it has detected that its directory is stale. */
  #resumeChecks(server: WorldServer): void {
    const replica = server.running?.host.member.replica ?? null
    const { checkers } = this.world
    if (replica === null || checkers === null || !isRebuilding(replica.state)) return
    const { rebuildTerm, log } = replica.state
    const { log: saved, snapshot } = inspectDisk(server.disk)
    const kept = { entries: saved.value?.entries ?? [], snapshot: snapshot.value }
    const terms = { currentTerm: rebuildTerm, votedFor: null, rebuildTerm }
    if (!checkers.startsNewLog(server.id, { ...kept, ...terms })) {
      this.world.fail('durable data is kept', `${server.id} is rebuilt in an earlier term`)
    }
    if (!server.isOutdated) return
    server.isOutdated = false
    const { lastApplied: lastIndex, digest } = replica
    if (lastIndex === 0) return
    const point = { lastIndex, lastTerm: log.termAt(lastIndex) }
    checkers.restored(server.id, point as Parameters<typeof checkers.restored>[1], digest)
  }

  /** Damages a majority, checks that no server tries a repair, and then restores the files. */
  *#damageMajority(): Script {
    const { world } = this
    const ids = world.checkers?.committedConfiguration().voters ?? []
    const voters = this.#random.shuffle(
      world.deployment.members.filter(({ id }) => ids.includes(id)),
    )
    const majority = voters.slice(0, Math.ceil(voters.length / 2))
    for (const server of majority) server.crash('kill')
    const intact = majority.map(({ disk }) => disk.copy())
    for (const server of majority) this.#damageAllSegments(server)
    const broken = majority.map(({ disk }) => disk.copy())
    for (const server of majority) server.start()
    yield* world.wait(majorityDamagedMs)
    for (const [at, server] of majority.entries()) {
      const waiting = server.running?.host.member.status().cluster?.waiting ?? ''
      const isKept = [...(broken[at] ?? [])].every(([name, bytes]) => {
        const file = server.disk.files.get(name)
        return file !== undefined && bytesEqual(file.read(), bytes)
      })
      checking('a damaged majority changes nothing')
      if (!isKept || !waiting.includes('kontiki recover')) {
        world.fail('durable data is kept', `${server.id} is rebuilt, though no majority is intact`)
      }
      server.crash('kill')
      server.disk.putBack(intact[at] ?? new Map())
    }
    world.marks.hit('damaged majority changed nothing')
    if (!world.isOver) for (const server of majority) server.start()
  }

  /** Damages the header of every segment, so that only a rebuild helps. */
  #damageAllSegments(server: WorldServer): void {
    this.world.tell(`all segments of ${server.id} are damaged`)
    server.recordDamage()
    for (const [name, file] of server.disk.files)
      if (/^segment.*log$/.test(name)) file.flipBit(0, 0)
  }

  /** Returns the last committed index that the server has acknowledged to the current leader. */
  #acknowledgedIndex({ id }: WorldServer): LogIndex {
    const state = this.world.leader?.state
    if (state?.role.kind !== 'leader') return 0
    return Math.min(state.role.peers.get(id)?.matchIndex ?? 0, state.commitIndex)
  }
}
