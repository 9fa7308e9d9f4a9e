/**
 * Starts the programs of a run, and causes their faults. Each server runs a program with a member,
 * and two more programs connect to the servers. A program that ends is started again.
 */
import type { Milliseconds } from 'kontiki/internal/raft'
import { firstQuotaBytes, type StoreMachine } from 'kontiki/internal/store'
import type { RunningHost, TestServer } from '../sim/index.ts'
import { EmbeddedServer, SimulatedMember } from '../simulated-member.ts'
import { SimulatedConnection, SimulatedProgram } from '../simulated-program.ts'
import { Checks, Program } from './program.ts'
import type { Stage } from './stage.ts'

const remoteNames = ['p1', 'p2']

export class Fleet {
  readonly checks: Checks
  readonly #stage: Stage
  /** The latest program of each host. */
  readonly #programs = new Map<string, Program>()
  /** The functions that end the faults in progress. */
  readonly #repairs = new Set<() => void>()

  constructor(stage: Stage) {
    this.#stage = stage
    this.checks = new Checks(stage)
    const { world } = stage
    world.onStart = (server) => this.#startMember(server)
    for (const server of world.servers) this.#startMember(server)
    for (const name of remoteNames) this.#startRemote(name)
  }

  get running(): Program[] {
    return [...this.#programs.values()].filter(({ isRunning }) => isRunning)
  }

  /** Closes programs, and strikes them once the faults have begun, until the run settles. */
  async disturb(): Promise<void> {
    const stage = this.#stage
    for (;;) {
      await stage.sleep(stage.drawMs(500, 3000))
      if (stage.isSettling) return
      const { running } = this
      if (running.length === 0) continue
      const program = stage.random.pick(running)
      const server = stage.world.server(program.name)
      if (stage.isCalm || stage.random.chance(0.1)) this.#close(program, server)
      else if (server !== null) this.#lag(server)
      if (stage.isCalm || !program.isRunning) continue
      const remote = this.#programs.get(stage.random.pick(remoteNames)) as Program
      this.#ambush(remote, stage.random.integer(0, 8))
    }
  }

  /** Ends all faults of programs. */
  repair(): void {
    for (const repair of this.#repairs) repair()
  }

  /** Ends all programs. */
  end(): void {
    for (const { runtime } of this.#programs.values()) runtime.crash()
  }

  #startMember(server: TestServer): void {
    const { world, time, machines, options, random } = this.#stage
    const limits = {
      historyMs: options.historyMs,
      historyRevisions: 0,
      quotaBytes: firstQuotaBytes,
    }
    const machine = machines.get(server.id) as StoreMachine
    this.#stage.addOldWorker(server)
    const member = new SimulatedMember(
      new EmbeddedServer(world, time, server.running as RunningHost),
      machine,
      limits,
    )
    server.program = member.server
    const program = new Program(this.#stage, this.checks, member, member.server)
    this.#programs.set(server.id, program)
    program.start(options.activities.filter(() => random.chance(1.5 / options.servers)))
  }

  #startRemote(name: string): void {
    const { world, time, options, random } = this.#stage
    const runtime = SimulatedProgram.connect(world, time, name)
    const program = new Program(this.#stage, this.checks, new SimulatedConnection(runtime), runtime)
    this.#programs.set(name, program)
    program.onMoment = (moment) => {
      if (this.#stage.isCalm || this.#stage.isSettling) return
      if (moment === 'records an interval' && random.chance(0.3)) this.#ambush(program, 0)
      if (moment === 'is inside a revision' && random.chance(0.02)) this.#restartServers()
    }
    world.told(`${name} starts`)
    program.start(options.activities)
  }

  /** Closes a program cleanly. The others are a majority, if the servers have no faults. */
  #close(program: Program, server: TestServer | null): void {
    const stage = this.#stage
    const { servers } = stage.world
    if (program.runtime.process.isPaused) return
    if (server !== null && (servers.length < 3 || servers.some(({ isUp }) => !isUp))) return
    const restart = async (): Promise<void> => {
      await program.close()
      this.#undoLater(stage.drawMs(10, 300), () => {
        if (server === null) {
          program.runtime.crash()
          this.#startRemote(program.name)
        } else if (!server.isUp && stage.servers.includes(server)) server.start()
      })
    }
    stage.spawn(restart())
  }

  /** Strikes a program in the middle of an operation: at a request, after some others. */
  #ambush(program: Program, requests: number): void {
    program.ambush = () => {
      if (this.#stage.isSettling || !program.isRunning) return
      if (requests > 0) this.#ambush(program, requests - 1)
      else this.#strike(program)
    }
  }

  #strike({ name, runtime }: Program): void {
    const stage = this.#stage
    const { world, random } = stage
    const ms = stage.drawMs(100, random.pick([1000, 4000, 9000]))
    const kind = random.pick(['crashes', 'is paused', 'is cut off', 'receives nothing'] as const)
    stage.tell(`${name} ${kind} for ${Math.round(ms)} ms`)
    if (kind === 'crashes') {
      // The request is sent first.
      world.later(0, () => runtime.crash(random.pick(['kill', 'power'])))
      this.#undoLater(ms, () => this.#startRemote(name))
    } else if (kind === 'is paused') {
      runtime.pause()
      this.#undoLater(ms, () => runtime.resume())
    } else {
      for (const { id } of world.servers) this.#block(id, name, ms)
      if (kind === 'is cut off') for (const { id } of world.servers) this.#block(name, id, ms)
    }
  }

  /** Afterwards each server is behind its clients, until it has applied its log again. */
  #restartServers(): void {
    this.#undoLater(0, () => {
      for (const server of this.#stage.servers) {
        server.crash('kill')
        server.start()
      }
    })
  }

  /** Lets a server fall behind, while a program reaches only that one. */
  #lag(server: TestServer): void {
    const stage = this.#stage
    const { world, random } = stage
    if (server.lagMs > 0 || server.replica?.state.role.kind !== 'follower') return
    const ms = stage.drawMs(1000, 4000)
    const name = random.pick(remoteNames)
    server.lagMs = stage.drawMs(100, 1500)
    stage.tell(`${server.id} lags by ${Math.round(server.lagMs)} ms, and ${name} must use it`)
    this.#undoLater(ms, () => {
      server.lagMs = 0
    })
    for (const { id } of world.servers) if (id !== server.id) this.#block(name, id, ms)
    world.connections.break((dialled) => dialled === name)
  }

  #block(from: string, to: string, ms: Milliseconds): void {
    const { connections } = this.#stage.world
    connections.block(from, to)
    this.#undoLater(ms, () => connections.unblock(from, to))
  }

  #undoLater(ms: Milliseconds, undo: () => void): void {
    const { world, time } = this.#stage
    const repair = (): void => {
      if (!this.#repairs.delete(repair)) return
      time.interrupt()
      undo()
    }
    this.#repairs.add(repair)
    world.later(ms, repair)
  }
}
