/**
 * Compares checksums of the store between the members. This finds damaged keys and values, which
 * the digests of command results (replica/state-digests.ts) do not cover.
 *
 * One member starts a round by publishing a revision in a replicated list (see alarms.ts). Each
 * member answers with its checksum at that revision, and the initiator raises the alarms.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { KontikiError, StoreError } from 'kontiki'
import { Pace, type Steps, workOfBytes } from 'kontiki/internal/base/steps.js'
import { encode } from '../protocol/messages.ts'
import { raiseCorrupt } from './alarms.ts'
import type { EtcdBackend } from './backend.ts'
import { idOf } from './ids.ts'
import { keyValueOf } from './key-values.ts'

/**
 * Returns a checksum of the history up to a revision. It is equal on all members that have the same
 * last compaction, but differs from the checksum that etcd computes.
 */
export function* hashOf({ machine }: EtcdBackend, revision: number): Steps<number> {
  const { records, revision: current, compactRevision } = machine.watches
  if (revision > current) throw new StoreError('futureRevision')
  if (revision < compactRevision) throw new StoreError('compacted')
  // Start at 1, because clients treat 0 as a missing checksum.
  let hash = 1
  const pace = new Pace()
  for (const change of records.capture(compactRevision)) {
    if (change.modRevision > revision) break
    hash = crc32(encode('KeyValue', keyValueOf(change)), hash)
    if (pace.spend(4 + workOfBytes(change.key.length + change.value.length))) yield
  }
  return hash
}

/** The name of the published list that announces a comparison: id, revision and last compaction. */
const roundListName = 'hash round'

/** The name of the published list with a member's answer: the comparison's id and its checksum. */
const answerListName = (serverId: string): string => `hash of ${serverId}`

/** How often a member polls for a new comparison, and for the answers to its own. */
const pollIntervalMs = 500

/** How long a comparison waits for missing answers before it counts as complete. */
const answerTimeoutMs = 60_000

export interface HashCheckOptions {
  /** The leader compares the checksums at this interval. Default: never. */
  readonly hashCheckMs?: number
  /** Whether this member compares the checksums once after its start. */
  readonly checksHashAtStart?: boolean
}

interface ComparisonRound {
  readonly id: string
  readonly revision: number
  readonly beganMs: number
  readonly isStartupCheck: boolean
  /** The members for which this round has raised an alarm, so that it raises each only once. */
  readonly alarmedMembers: Set<bigint>
}

export class HashComparison {
  readonly #member: EtcdBackend
  readonly #intervalMs: number
  #isStartupCheckDue: boolean
  #lastRoundAtMs = performance.now()
  /** The last round that this member has begun. */
  #round: ComparisonRound | null = null

  constructor(member: EtcdBackend, { hashCheckMs, checksHashAtStart = false }: HashCheckOptions) {
    this.#member = member
    this.#intervalMs = hashCheckMs || Infinity
    this.#isStartupCheckDue = checksHashAtStart
  }

  /** Runs the comparisons until the member closes. `report` receives each mismatch, and any bug. */
  async run(report: (error: unknown) => void): Promise<void> {
    const { store } = this.#member
    for (;;) {
      await delay(Math.min(pollIntervalMs, this.#intervalMs), null, { ref: false })
      if (store.closed.aborted) return
      if (this.#member.leaderId === null || this.#member.mayBeOlder) continue
      try {
        await this.#publishChecksum()
        await this.#raiseAlarms(report)
        await this.#beginRoundIfDue()
      } catch (error) {
        // Ignore cluster errors, such as a missing majority: the next iteration tries again.
        if (!(error instanceof KontikiError) || error instanceof StoreError) report(error)
      }
    }
  }

  async #beginRoundIfDue(): Promise<void> {
    const { machine, leaderId, server } = this.#member
    const elapsedMs = performance.now() - this.#lastRoundAtMs
    // Wait for the previous round, which can take longer than the interval on a large store.
    const isOver = this.#round === null || this.#isComplete(this.#round)
    const isDue = leaderId === server.id && elapsedMs >= this.#intervalMs && isOver
    // Repeat the startup check now if a member answered without a checksum, due to a compaction.
    const lacksOne =
      this.#round?.isStartupCheck && this.#answersIn(this.#round).some(([, one]) => !one)
    const isStartupCheck = this.#isStartupCheckDue || lacksOne === true
    if (!isDue && !isStartupCheck) return
    const { revision, compactRevision } = machine.watches
    const id = randomUUID()
    await this.#member.publishList(roundListName, [id, `${revision}`, `${compactRevision}`])
    this.#isStartupCheckDue = false
    this.#lastRoundAtMs = performance.now()
    this.#round = {
      id,
      revision,
      beganMs: this.#lastRoundAtMs,
      isStartupCheck,
      alarmedMembers: new Set(),
    }
  }

  async #publishChecksum(): Promise<void> {
    const member = this.#member
    const { clientUrls: lists, watches } = member.machine
    const [id, revision, compactRevision] = lists.get(roundListName) ?? []
    const name = answerListName(member.server.id)
    if (id === undefined || lists.get(name)?.[0] === id) return
    // After another compaction the checksums are not comparable, so answer without one.
    const isComparable = watches.compactRevision === Number(compactRevision)
    if (!isComparable || watches.revision < Number(revision)) return member.publishList(name, [id])
    const hash = await member.store.timeSlice(hashOf(member, Number(revision)))
    await member.publishList(name, [id, `${hash}`])
  }

  /** Returns the members that have answered, with their checksums if they have one. */
  #answersIn({ id }: ComparisonRound): [serverId: string, hash: string | undefined][] {
    const { server, machine } = this.#member
    const { voters, learners } = server.status()
    return [...voters, ...learners].flatMap((serverId) => {
      const [round, hash] = machine.clientUrls.get(answerListName(serverId)) ?? []
      return round === id ? [[serverId, hash]] : []
    })
  }

  #isComplete(round: ComparisonRound): boolean {
    const { voters, learners } = this.#member.server.status()
    const hasAll = this.#answersIn(round).length === voters.length + learners.length
    return hasAll || performance.now() - round.beganMs > answerTimeoutMs
  }

  /** Raises CORRUPT for each member that disagrees with the majority; for id 0 if no majority. */
  async #raiseAlarms(report: (error: unknown) => void): Promise<void> {
    const round = this.#round
    if (round === null) return
    const answers = this.#answersIn(round).filter(([, hash]) => hash !== undefined)
    const hashes = [...new Set(answers.map(([, hash]) => hash))]
    if (hashes.length < 2) return
    const { voters } = this.#member.server.status()
    const right = hashes.find((one) => {
      const agreeing = answers.filter(([id, hash]) => hash === one && voters.includes(id))
      return 2 * agreeing.length > voters.length
    })
    if (right === undefined && !this.#isComplete(round)) return
    const others = answers.filter(([, hash]) => hash !== right)
    for (const memberId of right === undefined ? [0n] : others.map(([id]) => idOf(id))) {
      if (round.alarmedMembers.has(memberId)) continue
      await raiseCorrupt(this.#member, memberId)
      round.alarmedMembers.add(memberId)
      const all = answers.map(([id, hash]) => `${id} has ${hash}`).join(', ')
      report(new Error(`alarm CORRUPT: the hashes at revision ${round.revision} differ: ${all}`))
    }
  }
}
