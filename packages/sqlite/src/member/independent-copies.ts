/**
 * Compares a leader's rows with those of the other members before its file is copied to a member.
 * SQLite has no checksums, so only an independent copy shows a changed value. If no
 * comparison is possible, the transfer goes ahead: the cluster may need the member for a majority.
 *
 * Neither an earlier checksum nor the receiver's old file can decide between two members that
 * differ, because a disk that has lost a write agrees with both.
 */
import { type DiskCalls, type DiskMember, KontikiError } from 'kontiki'
import { sleep } from 'kontiki/internal/api/calls/index.js'
import { compareRange } from '../client/database.ts'
import { noTable, type Position } from '../engine/checksum.ts'
import { SqlError } from '../sql/errors.ts'
import type { DatabaseFile } from './database-file.ts'

/** A member that does not answer within this time is left out of the comparison. */
const answerTimeoutMs = 5000

/** The longest wait for one checksum command, and for the reports after the last one. */
const stepMsMax = 60_000

/** The leader waits this many times its own time for the checksums of a slower member. */
const slowMemberFactor = 4

const pollEveryMs = 20

/** Long work that yields regularly while it waits. */
type Steps<Result> = AsyncGenerator<void, Result>

export class IndependentCopies {
  readonly #calls: DiskCalls
  readonly #server: DiskMember['server']
  readonly #file: DatabaseFile

  constructor(calls: DiskCalls, server: DiskMember['server'], file: DatabaseFile) {
    this.#calls = calls
    this.#server = server
    this.#file = file
  }

  /** Forwards the file's chunks. Throws before their end if another member's rows differ. */
  async *approve(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const steps = this.#compare()
    for await (const chunk of chunks) {
      // Send single bytes while comparing, because a membership change abandons a stalled copy.
      let at = 0
      while (at < chunk.length - 1 && !(await steps.next()).done) yield chunk.subarray(at, ++at)
      yield chunk.subarray(at)
    }
    while (!(await steps.next()).done);
  }

  async *#compare(): Steps<void> {
    const { id } = this.#server
    const { runtime } = this.#file
    // The roll call is an empty comparison, which shows which members are applying commands.
    const rollCall = runtime.newId()
    if (!(yield* this.#run(rollCall, [noTable]))) return
    const independent = (): string[] => {
      const answers = this.#file.reports(rollCall)
      return this.#reachablePeers().filter((peer) => answers.has(peer))
    }
    if (!(yield* this.#pollUntil(answerTimeoutMs, () => independent().length > 0))) return
    const run = runtime.newId()
    const startedAt = runtime.now()
    if (!(yield* this.#run(run, ['']))) return
    const hasReported = (member: string): boolean => this.#file.reports(run).has(member)
    // A member that has restarted or diverged since the roll call never reports.
    const waitMs = answerTimeoutMs + slowMemberFactor * (runtime.now() - startedAt)
    yield* this.#pollUntil(Math.min(waitMs, stepMsMax), () =>
      [id, ...independent()].every(hasReported),
    )
    const groups = new Map<string, string[]>()
    for (const [member, sum] of this.#file.reports(run)) {
      groups.set(sum, [...(groups.get(sum) ?? []), member].sort())
    }
    if (groups.size > 1) throw disagreement(id, [...groups.values()])
  }

  /** Proposes the checksums from a position on. Returns false if they are not committed. */
  async *#run(run: string, from: Position): Steps<boolean> {
    for (let at: Position | null = from; at !== null; yield) {
      // Wait for a migration, whose trial run a checksum entry would restart.
      yield* this.#pollUntil(Number.POSITIVE_INFINITY, () => !this.#file.requests.lock.isExclusive)
      if (!this.#canCompare()) return false
      const part: Promise<Position | null | false> = this.#propose(at, run)
      if (!(yield* this.#waitFor(part))) return false
      const next: Position | null | false = await part
      if (next === false) return false
      at = next
    }
    return true
  }

  /** Proposes one checksum. A SQLite error is hashed, and ends the run; other errors give false. */
  #propose(at: Position, run: string): Promise<Position | null | false> {
    return compareRange(this.#calls, at, run, { timeoutMs: stepMsMax }).catch(
      (error) => error instanceof SqlError && at[0] !== noTable && ([noTable] as const),
    )
  }

  async *#waitFor(promise: Promise<unknown>): Steps<boolean> {
    const ended = promise.then(() => true)
    while (!(await Promise.race([ended, sleep(this.#file.runtime, pollEveryMs)]))) {
      if (!this.#canCompare()) return false
      yield
    }
    return true
  }

  /** Waits for `isDone`. Returns false after `ms`, or once no comparison is possible. */
  async *#pollUntil(ms: number, isDone: () => boolean): Steps<boolean> {
    const { runtime } = this.#file
    for (const deadline = runtime.now() + ms; !isDone(); yield await sleep(runtime, pollEveryMs)) {
      if (runtime.now() >= deadline || !this.#canCompare()) return false
    }
    return true
  }

  #canCompare(): boolean {
    return !this.#file.isClosed && this.#reachablePeers().length > 0 && this.#canCommit()
  }

  /** Whether the checksums can be committed without the members that wait for the copy. */
  #canCommit(): boolean {
    const { id, voters, votersOld, peers } = this.#server.status()
    const full = (peers ?? []).filter(({ diskIsFull }) => diskIsFull).map((peer) => peer.id)
    const saving = [id, ...this.#reachablePeers()].filter((member) => !full.includes(member))
    return [voters, votersOld ?? voters].every(
      (group) => 2 * group.filter((voter) => saving.includes(voter)).length > group.length,
    )
  }

  /** The peers that answer, and receive the log. */
  #reachablePeers(): string[] {
    const { peers, firstLogIndex } = this.#server.status()
    // A single peer is the receiver of the copy, so there is no other member to compare with.
    if (peers === null || peers.length < 2) return []
    return peers
      .filter(({ contactMs }) => contactMs !== null && contactMs < answerTimeoutMs)
      .filter(({ matchIndex }) => matchIndex >= firstLogIndex - 1)
      .map(({ id }) => id)
  }
}

function disagreement(id: string, groups: readonly string[][]): Error {
  const sides = groups.map((members) => members.join(', ')).sort()
  return new KontikiError(
    'DIVERGED',
    'notApplied',
    `server ${id} does not copy its database to a member that waits for it, because the rows ` +
      `differ: ${sides.join(' against ')}; if no repair follows, see "Choose the right data" ` +
      'in docs/operations/data-directories.md',
  )
}
