/**
 * Makes a member whole again without an operator, and reports each repair. While the member runs,
 * its files are checked in the background and written again from memory. If its memory is of no
 * help, a member with a damaged log goes silent, waits for a leader, and is then rebuilt from the
 * other servers. A member with a damaged machine on disk keeps its log and its vote, and fetches
 * only the state. Decisions 0010 and 0048 in docs/decisions explain why that is safe.
 */
import { assert } from '../base/assert.ts'
import { isError } from '../base/realms.ts'
import {
  damagedReadIdMin,
  isRebuilding,
  type Notice,
  raftOptions,
  type Term,
  votersOf,
} from '../raft/index.ts'
import {
  type ClusterStatus,
  DivergenceError,
  isBelievable,
  needsStateReadIdMin,
  type Replica,
} from '../replica/index.ts'
import { isDamage, lostFiles, runnerOf, UnusableFiles } from '../state-machine/index.ts'
import {
  isLogDamage,
  problemOf,
  type RepairNeeds,
  type StartRecord,
  StorageError,
  termMargin,
} from '../storage/index.ts'
import { decodeFromReplica, MessageEncoder } from '../wire/index.ts'
import type { DamagedLog, DataDirectory, NewLog } from './directory.ts'
import { LeaderProbe } from './leader-probe.ts'
import type { MemberParts } from './parts.ts'
import { type Damage, planRepair, type RepairFacts, type RepairPlan } from './repair-plan.ts'

/** What the repairs do to their member. */
interface RepairedMember {
  readonly replica: () => Replica | null
  readonly send: (to: string, bytes: Uint8Array) => void
  /** Called with each background check. */
  readonly checked: () => void
  /** The member stops taking part. `isStopped`: its replica has stopped, and will be replaced. */
  readonly withdraw: (isStopped: boolean) => void
  /** The member takes part again, with a new replica. `lacksState`: that replica fetches it. */
  readonly restart: (log: NewLog, lacksState: boolean) => void
  /** The member takes part again with its outdated log, from a new rebuild term on. */
  readonly rejoin: (start: StartRecord, rebuildTerm: Term) => void
}

/** Why a member waits for a leader. */
interface Waiting {
  readonly plan: RepairPlan
  readonly problem: string
  /** Null while files are being closed or opened. */
  probe: LeaderProbe | null
}

const checkEveryMs = 1000

/** A closing server waits about ten seconds for a repair. */
const closingAttemptsMax = 200
const closingPauseMs = 50

const divergenceMemoryMs = 24 * 60 * 60 * 1000

/** A repair that still needs a snapshot after this many checks asks for one less often. */
const eagerChecks = 5
const lateCheckEvery = 15

export class Repairs {
  readonly #parts: MemberParts
  readonly #member: RepairedMember
  #waiting: Waiting | null = null
  /** The damage for which the log or the state is being fetched; null if both are complete. */
  #rebuiltFor: string | null = null
  /** The damage that is being repaired from memory, and the number of checks since it was found. */
  #rewriting: { readonly problem: string; checks: number } | null = null
  #count = 0
  #latest: string | null = null
  #hasReplacedMachines = false
  /** Whether the files of the machines on disk have to be replaced. */
  #isStateDamaged = false
  #hasDiverged = false
  #cancelCheck = (): void => {}
  #isClosed = false

  constructor(parts: MemberParts, member: RepairedMember) {
    this.#parts = parts
    this.#member = member
  }

  /** Whether the member waits for a leader, and must send no message of its replica. */
  get isWaiting(): boolean {
    return this.#waiting !== null
  }

  /** Describes what the member waits for before it votes again; null if it does not wait. */
  get waitingLine(): string | null {
    const { id } = this.#parts.plan
    if (this.#waiting !== null) {
      return (
        `server ${id} takes no part until it reaches a leader, from which it gets its data: ` +
        `${this.#waiting.problem}; if the other members cannot elect a leader, start them, and ` +
        'restart those that wait like this one; if that does not help, run kontiki recover with ' +
        'a whole directory, or restore a backup'
      )
    }
    if (this.#member.replica()?.fetch) return this.#fetchingLine
    if (!this.#isRebuilding) return null
    return `server ${id} is rebuilding its log from the others; it cannot vote until then`
  }

  /** The part of the cluster's status that describes repairs. */
  get status(): Pick<ClusterStatus, 'repairs'> {
    const pending = this.#waiting?.problem ?? this.#rebuiltFor ?? this.#rewriting?.problem ?? null
    if (this.#count === 0 && pending === null) return {}
    return { repairs: { count: this.#count, pending, latest: this.#latest } }
  }

  /** Why the start must not use the files of the machines on disk; null if it may. */
  get damageAtStart(): Error | null {
    const { directory, machineFiles } = this.#parts.data
    if (machineFiles === undefined) return null
    const hasDiverged = directory?.divergedAt === 'pending'
    return hasDiverged ? lostFiles('differ from those of the majority') : machineFiles.damage
  }

  /** Handles the damage that the start has found, and begins the background checks. */
  start(): void {
    const { damage, directory } = this.#parts.data
    if (directory === undefined) return
    for (const line of directory.mended) this.#report('DAMAGE', line, line)
    for (const line of directory.truncated) this.#warn('LOG_TRUNCATED', line)
    if (this.#isRebuilding) this.#rebuiltFor = 'the log was damaged before this start'
    const { damageAtStart } = this
    this.#hasDiverged = directory.divergedAt === 'pending'
    if (damage !== null) {
      this.#isStateDamaged = damageAtStart !== null
      this.#foundUnusableLog(damage)
    } else if (damageAtStart !== null) this.#member.replica()?.fail(damageAtStart)
    this.#checkLater(directory)
  }

  /**
   * Checks the files once more before the member closes, and waits for the end of a repair. The
   * other members may be closing with the same damage. `done` may be called at once.
   */
  finish(done: () => void, attemptsLeft: number = closingAttemptsMax): void {
    const { data, dialer, warn } = this.#parts
    const { directory } = data
    const giveUp = (problem: string): void => {
      warn('DAMAGE', `the server closes with files that are not repaired: ${problem}`)
      done()
    }
    const check = (error: Error | null): void => {
      try {
        if (error !== null) throw error
        if (!this.#isClosed) {
          if (attemptsLeft === closingAttemptsMax) directory?.repair?.checkAllHeaders()
          this.#checkFiles(directory as DataDirectory)
          if (!this.#isStateDamaged) data.machineFiles?.check()
        }
      } catch (failure) {
        giveUp(problemOf(failure as Error))
        return
      }
      if (this.#isClosed || this.#rewriting === null) done()
      else if (attemptsLeft === 0) giveUp(this.#rewriting.problem)
      else dialer.later(closingPauseMs, () => this.finish(done, attemptsLeft - 1))
    }
    if (directory === undefined || this.#isClosed || this.#waiting !== null) done()
    else directory.keepLock(check)
  }

  close(): void {
    this.#isClosed = true
    this.#cancelCheck()
    this.#parts.data.directory?.repair?.close()
    this.#noteCommitted()
  }

  /** Reports committed entries that the log must drop, and keeps a copy. Call it in that turn. */
  lostEntries({
    from,
    through,
    leaderId,
  }: Extract<Notice, { kind: 'committedEntriesLost' }>): void {
    const term = this.#member.replica()?.state.currentTerm ?? 0
    let copy: string
    try {
      copy = `a copy is in ${this.#parts.data.directory?.copyEntries(from, term)}`
    } catch (error) {
      copy = `there is no copy: ${problemOf(error as Error)}`
    }
    const cause = `the leader ${leaderId} lacks them, because a member has lost data`
    this.#warn(
      'ENTRIES_LOST',
      `the committed entries ${from} to ${through} are lost: ${cause}; ${copy}`,
    )
  }

  /** Handles the report that the directory is an older copy. Returns false if nothing is done. */
  foundOlderCopy(problem: string): boolean {
    const { plan, data } = this.#parts
    if (data.directory === undefined) return false
    if (this.#waiting !== null) return true
    if (plan.rebuild) data.directory.noteOlderCopy()
    const repair = this.#plan({ kind: 'staleDirectory', problem })
    if (repair === 'stop') {
      const remedy = plan.rebuild
        ? 'start it again, and it gets its data from the others'
        : 'let it join again with an empty directory'
      const text = `server ${plan.id} stops: ${problem}; it was the only voter then; ${remedy}`
      this.#parts.failed(new StorageError('LOST', text))
      return true
    }
    if (repair === 'stayRefused') return false
    this.#wait(problem, repair).probe = this.#newProbe()
    this.#member.withdraw(false)
    return true
  }

  /** Returns the function that begins the repair after a replica's error; null if none helps. */
  repairFor(error: Error): (() => void) | null {
    const damage = damageOf(error)
    if (damage === null || this.#isClosed || this.#parts.data.directory === undefined) return null
    if (this.#member.replica() === null) return null
    const plan = this.#plan(damage)
    return plan === 'stop' ? null : () => this.#replaceReplica(damage, plan, error)
  }

  #plan(damage: Damage, known: Partial<RepairFacts> = {}): RepairPlan {
    const { plan, data, clock } = this.#parts
    const state = this.#isStateDamaged ? 'damaged' : 'intact'
    // Other damage may have made the directory unreadable.
    const divergedAt = damage.kind === 'diverged' ? data.directory?.divergedAt : undefined
    return planRepair(damage, {
      rebuild: plan.rebuild,
      voters: this.#voters,
      state: data.machineFiles === undefined ? 'none' : state,
      isStale: this.#waiting?.plan === 'rejoin',
      hasReplacedState: this.#hasReplacedMachines,
      hasDivergedRecently: clock.now() - Number(divergedAt) < divergenceMemoryMs,
      ...known,
    })
  }

  /** The directory returns such an error only if it has a record of other members. */
  #foundUnusableLog(error: StorageError): void {
    const problem = problemOf(error)
    const isStale = this.#parts.data.directory?.isOlderCopy === true
    const repair = this.#plan({ kind: 'log', problem }, { voters: 'others', isStale })
    this.#wait(problem, repair).probe = this.#newProbe()
  }

  /** Begins a repair after the replica has retired. `cause` is its error, if it has failed. */
  #replaceReplica({ kind, problem }: Damage, repair: RepairPlan, cause?: Error): void {
    const keepsLog = repair === 'fetchState' || repair === 'swapFiles'
    const isNews = !this.#isStateDamaged
    if (kind === 'diverged') {
      // A fetched snapshot brings the leader's digest, so a restart could not find this again.
      this.#parts.data.directory?.noteDivergence('pending')
      this.#hasDiverged = true
    }
    this.#isStateDamaged ||= kind !== 'log'
    this.#hasReplacedMachines ||= kind !== 'log' && kind !== 'supersededState'
    const waiting = keepsLog ? this.#pause(problem, repair) : this.#wait(problem, repair)
    if (keepsLog && isNews) this.#report('REBUILD', problem, this.#fetchingLine)
    // Not during the call in which the replica has failed, which may still use the state machine.
    this.#parts.clock.soon(() => {
      if (this.#isClosed) return
      const next = this.#then(() => {
        if (keepsLog) this.#reopen(repair === 'swapFiles')
        else waiting.probe = this.#newProbe()
      })
      // If a state machine cannot be reset, the server stops, and its next start is rebuilt.
      this.#resetMachines((failure) => next(failure && (cause ?? failure)))
    })
    this.#member.withdraw(true)
  }

  /** Continues with the same log. `hasFiles`: its snapshot has new files for the machines. */
  #reopen(hasFiles: boolean): void {
    const directory = this.#parts.data.directory as DataDirectory
    const opened = this.#with<NewLog | DamagedLog>((log) => {
      if ('damage' in log) this.#foundUnusableLog(log.damage)
      else if (hasFiles) this.#replaceMachines(() => this.#restart(log))
      else this.#restart(log)
    })
    directory.keepLock(this.#then(() => directory.reopen(opened)))
  }

  #replaceMachines(then: () => void): void {
    const { machineFiles, directory } = this.#parts.data
    const replaced = this.#then(() => {
      if (this.#hasDiverged) directory?.noteDivergence(Math.floor(this.#parts.clock.now()))
      this.#hasDiverged = false
      this.#isStateDamaged = false
      then()
    })
    machineFiles?.replace(replaced)
  }

  #restart(log: NewLog): void {
    assert(this.#waiting !== null, 'only a member that takes no part gets a new replica')
    this.#rebuiltFor = this.#waiting.problem
    this.#waiting = null
    this.#member.restart(log, this.#isStateDamaged)
  }

  #resetMachines(done: (error: Error | null) => void): void {
    const { data, plan } = this.#parts
    if (data.machineFiles !== undefined) {
      data.machineFiles.suspend(done)
      return
    }
    try {
      runnerOf(plan.machine).reset()
    } catch (error) {
      done(error as Error)
      return
    }
    done(null)
  }

  /** Handles a message from another server while the member waits. */
  receive(bytes: Uint8Array, from: string): void {
    const { plan, clock, data } = this.#parts
    const waiting = this.#waiting
    const decoded = decodeFromReplica(bytes, from, plan.id)
    if (decoded.kind !== 'message' || !isBelievable(decoded.message, clock.now())) return
    const leaderTerm = waiting?.probe?.receive(decoded.message, clock.now()) ?? null
    if (waiting === null || leaderTerm === null) return
    // The member may have voted for a candidate of whose term the leader has not heard.
    const termMin = leaderTerm + termMargin
    const directory = data.directory as DataDirectory
    if (waiting.plan === 'rejoin') this.#then(() => this.#rejoin(directory, waiting, termMin))(null)
    else this.#then(() => this.#rebuild(directory, waiting, termMin))(null)
  }

  #noteCommitted(): void {
    const state = this.#member.replica()?.state
    if (state === undefined) return
    const { commitIndex: index, committedBeforeStart, log } = state
    const entry = index > committedBeforeStart ? { index, term: log.termAt(index) } : null
    this.#parts.data.directory?.recordProgress(entry)
  }

  get #voters(): RepairFacts['voters'] {
    const state = this.#member.replica()?.state
    const voters = state === undefined ? [] : votersOf(state.configuration)
    // A log that is being rebuilt may not list the other members yet.
    if (this.#isRebuilding || voters.some((id) => id !== this.#parts.plan.id)) return 'others'
    return voters.length === 0 ? 'none' : 'onlySelf'
  }

  get #isRebuilding(): boolean {
    const replica = this.#member.replica()
    return replica !== null && isRebuilding(replica.state)
  }

  get #fetchingLine(): string {
    return (
      `server ${this.#parts.plan.id} keeps its log, and serves no clients until it has the state ` +
      `of a leader: ${this.#waiting?.problem ?? this.#rebuiltFor}; if no member has a whole ` +
      'state, restore a backup'
    )
  }

  #pause(problem: string, plan: RepairPlan): Waiting {
    this.#rewriting = null
    this.#waiting = { plan, problem, probe: null }
    return this.#waiting
  }

  #wait(problem: string, plan: RepairPlan): Waiting {
    const waiting = this.#pause(problem, plan)
    this.#report('REBUILD', problem, this.waitingLine as string)
    return waiting
  }

  #newProbe(): LeaderProbe {
    const { plan, random } = this.#parts
    const { encode } = new MessageEncoder()
    const needsState = this.#waiting?.plan === 'rebuildAll'
    return new LeaderProbe({
      id: plan.id,
      requestId: (needsState ? needsStateReadIdMin : damagedReadIdMin) + random.uint32(),
      patienceMs: 2 * raftOptions(plan.raft).electionTimeoutMaxMs,
      send: (message) => this.#member.send(message.to, encode(message)),
    })
  }

  #rejoin(directory: DataDirectory, { problem }: Waiting, termMin: Term): void {
    const replica = this.#member.replica() as Replica
    // The messages of a save would be sent in an old term. The probe asks the leader again.
    if (replica.isSaving) return
    const ownMin = Math.max(termMin, replica.state.currentTerm + 1)
    const { start, rebuildTerm } = directory.markOutdated(ownMin)
    this.#waiting = null
    this.#rebuiltFor = problem
    this.#member.rejoin(start, rebuildTerm)
  }

  #rebuild(directory: DataDirectory, waiting: Waiting, termMin: Term): void {
    const { machineFiles } = this.#parts.data
    waiting.probe = null
    const restart = (log: NewLog): void => this.#restart(log)
    if (machineFiles === undefined) directory.rebuild(termMin, this.#with(restart))
    else if (waiting.plan === 'rebuildLog') {
      directory.rebuild(
        termMin,
        this.#with((log) => this.#restartWithFiles(log)),
      )
    } else {
      // The mark sets the snapshot aside, which omits the files. After a crash, it also keeps the
      // old log from being used with the new files.
      directory.mendSmallFiles()
      directory.noteOlderCopy()
      this.#replaceMachines(() => directory.rebuild(termMin, this.#with(restart)))
    }
  }

  #restartWithFiles(log: NewLog): void {
    const { machineFiles } = this.#parts.data
    const resumed = this.#then(() => {
      this.#isStateDamaged = machineFiles?.damage != null
      this.#restart(log)
    })
    machineFiles?.resume(resumed)
  }

  /** Does the same as `#then` for a step that takes the result of the one before. */
  #with<Result>(step: (result: Result) => void): (result: Result | Error) => void {
    return (result) => this.#then(() => step(result as Result))(isError(result) ? result : null)
  }

  /** Returns a callback that runs the next step, or stops the server if either step fails. */
  #then(step: () => void): (error: Error | null) => void {
    return (error) => {
      if (this.#isClosed) return
      try {
        if (error !== null) throw error
        step()
      } catch (failure) {
        this.#parts.failed(failure as Error)
      }
    }
  }

  #checkLater(directory: DataDirectory): void {
    const check = this.#then(() => {
      if (this.#waiting === null) {
        this.#noteCommitted()
        this.#member.checked()
        this.#checkFiles(directory)
        this.#checkMachines(directory)
      }
      if (!this.#isClosed) this.#checkLater(directory)
    })
    this.#cancelCheck = this.#parts.dialer.later(checkEveryMs, () => directory.keepLock(check))
  }

  #checkFiles({ repair }: DataDirectory): void {
    const { problems, needs } = repair?.step() ?? { problems: [], needs: null }
    const [first] = problems
    if (first !== undefined) {
      const more = problems.length - 1
      const problem = more === 0 ? first : `${first} (and ${more} more)`
      this.#rewriting = { problem, checks: 0 }
      this.#report('DAMAGE', problem, `${problem}; the data is written again from memory`)
    }
    if (needs !== null) this.#supply(needs)
    else if (this.#rewriting !== null) {
      this.#repaired(this.#rewriting.problem)
      this.#rewriting = null
    }
    const replica = this.#member.replica()
    const hasState =
      replica?.fetch === null && replica.lastApplied >= (replica.state.snapshot?.lastIndex ?? 0)
    if (this.#rebuiltFor !== null && !this.#isRebuilding && hasState) {
      this.#repaired(this.#rebuiltFor)
      this.#rebuiltFor = null
    }
  }

  #checkMachines(directory: DataDirectory): void {
    const { machineFiles } = this.#parts.data
    const replica = this.#member.replica()
    if (directory.isFull || replica?.fetch?.lacksSpace === true) machineFiles?.removeSetAside()
    try {
      const progress = replica?.fetch?.tick()
      if (progress === undefined) machineFiles?.check()
      else if (progress === 'fetched') this.#useFetchedState(replica as Replica)
      else if (progress === 'unsupported') {
        const lost = lostFiles('are damaged, and the leader sends them only with a log')
        replica?.fail(new UnusableFiles('unfetchableState', lost))
      }
    } catch (error) {
      if (this.#awaitsLog(error as Error)) machineFiles?.abandon()
      else replica?.fail(error as Error)
    }
  }

  #useFetchedState(replica: Replica): void {
    const damage: Damage = { kind: 'supersededState', problem: this.#rebuiltFor ?? '' }
    if (!replica.isStopped) replica.retire(() => this.#replaceReplica(damage, this.#plan(damage)))
  }

  /** The repair of a machine opens the log again, so the log is first written from memory. */
  #awaitsLog(damage: Error): boolean {
    const isRewriting = this.#rewriting !== null && this.#rewriting.checks <= eagerChecks
    return isRewriting && !this.#isStateDamaged && this.repairFor(damage) !== null
  }

  /** Causes the save and the snapshot that a repair from memory needs. */
  #supply({ save, snapshotThrough }: RepairNeeds): void {
    const replica = this.#member.replica()
    const checks = this.#rewriting === null ? 0 : this.#rewriting.checks++
    if (replica === null || (checks >= eagerChecks && checks % lateCheckEvery !== 0)) return
    const isBehind = replica.lastApplied < snapshotThrough
    if ((save || isBehind) && !replica.appendEntry()) this.#parts.appendEntry?.()
    if (snapshotThrough > 0 && !isBehind) replica.takeSnapshot()
  }

  #repaired(problem: string): void {
    this.#warn('REPAIRED', `server ${this.#parts.plan.id} is whole again, after: ${problem}`)
  }

  #report(code: string, problem: string, text: string): void {
    this.#count += 1
    this.#latest = problem
    this.#warn(code, text)
  }

  /** Warns in a later turn, because there are no listeners yet during the start. */
  #warn(code: string, text: string): void {
    this.#parts.clock.soon(() => {
      if (!this.#isClosed) this.#parts.warn(code, text)
    })
  }
}

/** Returns the damage that the error of a replica shows; null if it shows none. */
function damageOf(error: Error): Damage | null {
  if (error instanceof DivergenceError) return { kind: 'diverged', problem: error.problem }
  const problem = problemOf(error)
  if (error instanceof UnusableFiles) return { kind: error.kind, problem }
  if (isLogDamage(error)) return { kind: 'log', problem }
  return isDamage(error) ? { kind: 'state', problem } : null
}
