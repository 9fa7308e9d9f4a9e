/**
 * Starts the programs of a run, and causes their faults. Each server runs a program with a member,
 * and two more programs connect to the servers. A program that ends is started again.
 */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { Broken, Script, Workload, WorldServer } from '../sim/index.ts'
import type { Members } from './members.ts'
import { type Checks, electionName, lockName, Program } from './program.ts'
import type { Stage } from './stage.ts'
import { dataPrefix, stateText } from './watches.ts'
import type { SharedMembers } from './workers.ts'

const remoteProgramNames = ['p1', 'p2']

/** Time between two checks of the lock holders, before scaling by `options.pace`. */
const checkEveryMs = 50

/** Time limit to settle after the faults. Exceeds all lease TTLs and connection timeouts. */
const settleMsMax = 60_000

export class Fleet implements Workload {
  readonly checks: Checks
  readonly #stage: Stage
  readonly #members: Members
  readonly #workers: SharedMembers
  /** The latest program of each host. */
  readonly #programs = new Map<string, Program>()
  /** The functions that end the faults in progress. */
  readonly #undoActions = new Set<() => void>()
  /** The servers whose programs have begun to close, until their next start. */
  readonly #closingServers = new Set<WorldServer>()

  constructor(stage: Stage, checks: Checks, members: Members, workers: SharedMembers) {
    this.#stage = stage
    this.checks = checks
    this.#members = members
    this.#workers = workers
  }

  get running(): Program[] {
    return [...this.checks.programs].filter(({ isRunning }) => isRunning)
  }

  begin(): void {
    const stage = this.#stage
    const check = (): void => {
      this.checks.holders.check()
      stage.world.later(checkEveryMs * stage.options.pace, check)
    }
    check()
    stage.begunAtMs = stage.now
    stage.spawn(this.#injectFaults())
  }

  started(server: WorldServer): void {
    this.#closingServers.delete(server)
    const member = this.#members.running.get(server)
    if (member === undefined || this.#workers.isTakenOver(server)) return
    const program = new Program(this.#stage, this.checks, member, server.version)
    this.#programs.set(server.id, program)
    program.start(1.5 / this.#stage.options.size)
  }

  heal(): void {
    for (const repair of this.#undoActions) repair()
  }

  /** Delays the end of recovery while a server is closing, as later phases expect it to be up. */
  pending(): string | null {
    const [server] = this.#closingServers
    return server === undefined ? null : `${server.id} has not restarted after its close`
  }

  /** Stops the programs' writes, and checks that their pending locks, jobs and watches finish. */
  *afterRecovery(): Script {
    const stage = this.#stage
    const { now: sinceMs, world, options } = stage
    stage.isSettling = true
    stage.trace('the programs settle')
    const unanswered = new Set(this.running)
    for (const program of unanswered)
      stage.spawn(program.tolerate(program.probe()).then(() => unanswered.delete(program)))
    yield* world.waitUntil(() => {
      const waiting = [...unanswered].find(({ isRunning }) => isRunning)
      return waiting === undefined ? null : `${waiting.name} gets no answer`
    })
    stage.check('programs settle', null)
    for (;;) {
      yield* world.wait(checkEveryMs * options.pace)
      const open = unmetExpectation(stage, this, sinceMs)
      if (open === null) return
      if (stage.now > sinceMs + settleMsMax * options.pace) stage.fail(...open)
    }
  }

  /** Restarts random programs gracefully, and injects faults into them during the fault phase. */
  async #injectFaults(): Promise<void> {
    const stage = this.#stage
    await stage.usersCreated
    for (const name of remoteProgramNames) this.#startRemote(name)
    // A close is a fault if it kills workers, or can leave the write lock of SQL to expire.
    const restartsEarly = stage.options.workersChance === 0 && stage.random.chance(0.6)
    for (;;) {
      await stage.sleep(stage.drawMs(500, 3000))
      if (stage.world.isHealed) return
      // A lease outlasts one hand-over, but not several in a row.
      if (stage.isBeforeFaults && (!restartsEarly || stage.hadOutage('cluster', stage.now)))
        continue
      const running = [...this.#programs.values()].filter(({ isRunning }) => isRunning)
      if (running.length === 0) continue
      const program = stage.random.pick(running)
      const server = stage.world.server(program.name) ?? null
      if (stage.isBeforeFaults || stage.random.chance(0.1)) this.#restartGracefully(program, server)
      else if (server !== null) this.#lagFollower(server)
      if (stage.isBeforeFaults || !program.isRunning) continue
      const remote = this.#programs.get(stage.random.pick(remoteProgramNames)) as Program
      this.#faultAfterRequests(remote, stage.random.integer(0, 8))
    }
  }

  #startRemote(name: string): void {
    const { world, random } = this.#stage
    const program = new Program(this.#stage, this.checks, this.#stage.connect(name, 'app'))
    this.#programs.set(name, program)
    program.onCriticalMoment = (moment) => {
      if (this.#stage.isBeforeFaults || this.#stage.world.isHealed) return
      if (moment === 'relies on a lock' && random.chance(0.3)) this.#faultAfterRequests(program, 0)
      if (moment === 'is inside a revision' && random.chance(0.02)) this.#restartServers()
    }
    world.tell(`${name} starts`)
    program.start(1)
  }

  /** Closes and restarts a program, but only if the other servers are up and form a majority. */
  #restartGracefully(program: Program, server: WorldServer | null): void {
    const stage = this.#stage
    const servers = stage.world.deployment.members
    if (program.runtime.process.isPaused) return
    const areAllUp = servers.every((one) => one.isUp && !this.#closingServers.has(one))
    if (server !== null && (servers.length < 3 || !areAllUp)) return
    if (server !== null) this.#closingServers.add(server)
    const restart = async (): Promise<void> => {
      // If the server crashes meanwhile, `close` never resolves, and the nemesis restarts it.
      await program.close()
      this.#undoLater(stage.drawMs(10, 300), () => {
        if (server === null) {
          program.runtime.crash()
          this.#startRemote(program.name)
        } else stage.world.deployment.restart(server)
      })
    }
    stage.spawn(restart())
  }

  /** Injects a fault into a program mid-operation, after it has sent `requests` more requests. */
  #faultAfterRequests(program: Program, requests: number): void {
    program.onNextRequest = () => {
      if (this.#stage.world.isHealed || !program.isRunning) return
      if (requests > 0) this.#faultAfterRequests(program, requests - 1)
      else this.#injectFault(program)
    }
  }

  #injectFault({ name, runtime }: Program): void {
    const stage = this.#stage
    const { world, random } = stage
    const ms = stage.drawMs(100, random.pick([1000, 4000, 9000]))
    const kind = random.pick(['crashes', 'is paused', 'is cut off', 'receives nothing'] as const)
    stage.trace(`${name} ${kind} for ${Math.round(ms)} ms`)
    if (kind === 'crashes') {
      // Crash in the next event, so that the pending request is still sent.
      world.later(0, () => runtime.crash(random.pick(['kill', 'power'])))
      this.#undoLater(ms, () => this.#startRemote(name), name, kind)
    } else if (kind === 'is paused') {
      runtime.pause()
      this.#undoLater(ms, () => runtime.resume(), name, kind)
    } else {
      for (const { id } of world.servers) this.#blockLink(id, name, ms)
      if (kind === 'is cut off') for (const { id } of world.servers) this.#blockLink(name, id, ms)
    }
  }

  /** Restarts all servers, so that their state is older than the clients' until the log replays. */
  #restartServers(): void {
    this.#undoLater(0, () => {
      for (const server of this.#stage.world.deployment.members) {
        server.crash('kill')
        this.#stage.world.deployment.restart(server)
      }
    })
  }

  /** Makes a follower lag, and forces one remote program to use only that follower. */
  #lagFollower(server: WorldServer): void {
    const stage = this.#stage
    const { world, random } = stage
    if (server.lagMs > 0 || server.state?.role.kind !== 'follower') return
    const ms = stage.drawMs(1000, 4000)
    const name = random.pick(remoteProgramNames)
    server.lagMs = stage.drawMs(100, 1500)
    stage.trace(`${server.id} lags by ${Math.round(server.lagMs)} ms, and ${name} must use it`)
    this.#undoLater(ms, () => {
      server.lagMs = 0
    })
    for (const { id } of world.servers) if (id !== server.id) this.#blockLink(name, id, ms)
    world.connections.break((dialled) => dialled === name)
  }

  #blockLink(from: string, to: string, ms: Milliseconds): void {
    const { connections } = this.#stage.world
    connections.block(from, to)
    const program = remoteProgramNames.includes(from) ? from : to
    this.#undoLater(ms, () => connections.unblock(from, to), program, 'is cut off')
  }

  /** Ends a fault after `ms`, or with all faults. Until then, the named program has an outage. */
  #undoLater(ms: Milliseconds, undo: () => void, name?: string, kind = ''): void {
    const { world } = this.#stage
    const repair = (): void => {
      if (this.#undoActions.delete(repair)) undo()
    }
    this.#undoActions.add(repair)
    if (name !== undefined) this.#stage.addOutage(name, kind, () => this.#undoActions.has(repair))
    world.later(ms, repair)
  }
}

/** Returns a condition that must hold after the faults and does not hold yet, or null. */
function unmetExpectation(stage: Stage, fleet: Fleet, sinceMs: number): [Broken, string] | null {
  const { history, options } = stage
  const { holders, intervals, keys, jobs } = fleet.checks
  for (const name of [lockName, electionName] as const) {
    if (!options.activities.includes(name) || holders.wasAcquiredSince(name, sinceMs)) continue
    return ['liveness', `no program has acquired ${name} after the faults`]
  }
  if (options.activities.includes('every')) {
    if (!intervals.hasRunSince(sinceMs)) return ['liveness', 'no interval has run after the faults']
    const missing = intervals.findMissingInterval()
    if (missing !== null) {
      return ['one run in each interval', `the interval of ${missing} ms has no run and no error`]
    }
  }
  if (keys.leftoverKey !== undefined)
    return ['leases last', `${keys.leftoverKey} has never expired`]
  if (jobs.leftoverKey !== undefined) return ['no job is lost', `${jobs.leftoverKey} is stuck`]
  for (const program of fleet.running) {
    const missing = fleet.checks.messages.missingFor(program)
    if (missing === undefined) continue
    return ['watches are complete', `${program.name} has never received message ${missing.number}`]
  }
  const state = stateText(history.existing(dataPrefix))
  const leader = history.existing(`${electionName}/`)[0]?.createRevision ?? 0
  for (const { name, watch, observedState, observedLeader } of fleet.running) {
    const missing = watch?.nextExpected
    if (missing !== undefined) {
      const change = `${missing.key} of revision ${missing.revision}`
      return ['watches are complete', `a watch of ${name} has never reported ${change}`]
    }
    const observed = `${observedState ?? state} and the leader ${observedLeader ?? leader}`
    if (observed !== `${state} and the leader ${leader}`)
      return ['observe reports the state', `${name} observes ${observed}, not ${state}, ${leader}`]
  }
  return null
}
