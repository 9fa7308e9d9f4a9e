/**
 * Benches that run by themselves, in steps of a millisecond, with the options of the library. Each
 * has a disk of its own speed, and can be paused or killed.
 */
import { assert } from '../../src/base/assert.ts'
import type { Message, RaftOptions } from '../../src/consensus/raft/index.ts'
import { Bench, voterNames } from './harness.ts'

export class TimedServer extends Bench {
  saveMs = 1
  pausedUntil = 0
  inbox: Message[] = []
  /** The saves that the disk is writing together. */
  #writing: { count: number; doneAt: number } | null = null

  get leads(): boolean {
    return this.state.role.kind === 'leader'
  }

  turn(now: number): void {
    if (now < this.pausedUntil) return
    this.now = now
    const forMs = now - this.raft.nextDeadline
    this.batch(() => {
      if (forMs > 50) this.step({ kind: 'paused', forMs })
      this.receive(...this.inbox.splice(0))
      if (forMs >= 0) this.step({ kind: 'tick' })
    })
    if (this.#writing !== null && now >= this.#writing.doneAt) {
      this.save(this.#writing.count)
      this.#writing = null
    }
    if (this.#writing !== null || this.saves.length === 0) return
    const { currentTerm, votedFor } = this.disk
    const isNeeded = this.saves.some((save) => {
      return save.entries.length > 0 || save.currentTerm > currentTerm || save.votedFor !== votedFor
    })
    this.#writing = { count: this.saves.length, doneAt: now + (isNeeded ? this.saveMs : 0) }
  }
}

export class TimedCluster {
  servers: TimedServer[]
  now = 0
  latencyMs = 1
  /** Every message that was sent. */
  readonly sent: Message[] = []
  #network: { message: Message; at: number }[] = []

  constructor(voters: number, seed: number, given: Partial<RaftOptions> = {}) {
    const options = {
      electionTimeoutMinMs: 200,
      electionTimeoutMaxMs: 400,
      preVote: true,
      tolerateSlowDisks: true,
      announceCommits: true,
      ...given,
    }
    this.servers = voterNames(voters).map((id) => {
      return new TimedServer({ id, voters, options, seed: `${seed} ${id}`, savesAtOnce: false })
    })
  }

  get leader(): TimedServer {
    const leader = this.servers.find(({ leads }) => leads)
    assert(leader !== undefined, 'there is a leader')
    return leader
  }

  get followers(): TimedServer[] {
    return this.servers.filter(({ leads }) => !leads)
  }

  get term(): number {
    return Math.max(...this.servers.map(({ state }) => state.currentTerm))
  }

  /** Lets time pass. `each` is called before every millisecond. */
  run(ms: number, each: () => void = () => {}): this {
    for (const end = this.now + ms; this.now < end; ) {
      each()
      this.now += 1
      const due = this.#network.filter(({ at }) => at <= this.now)
      this.#network = this.#network.filter(({ at }) => at > this.now)
      for (const server of this.servers) {
        for (const { message } of due) if (message.to === server.id) server.inbox.push(message)
        server.turn(this.now)
        for (const message of server.sent.splice(0)) {
          this.sent.push(message)
          this.#network.push({ message, at: this.now + this.latencyMs })
        }
      }
    }
    return this
  }

  /** Runs until a leader has committed an entry of its term. Returns how long that took. */
  elect(limitMs = 2000): number {
    const began = this.now
    const isElected = ({ leads, state }: TimedServer): boolean => {
      return leads && state.log.termAt(state.commitIndex) === state.currentTerm
    }
    while (!this.servers.some(isElected)) {
      assert(this.now < began + limitMs, `a leader is elected within ${limitMs} ms`)
      this.run(1)
    }
    return this.now - began
  }

  /** Ends the leader's process. The others notice after these times, in their order. */
  killLeader(noticeMs: readonly number[] = []): void {
    const from = this.leader.id
    const began = this.now
    this.servers = this.followers
    this.run(1 + Math.max(0, ...noticeMs), () => {
      for (const [i, server] of this.servers.entries()) {
        if (this.now - began === (noticeMs[i] ?? 0)) server.step({ kind: 'disconnected', from })
      }
    })
  }
}

/** Returns a cluster whose servers all follow a leader. */
export function ledCluster(voters = 3, seed = 1, options: Partial<RaftOptions> = {}): TimedCluster {
  const cluster = new TimedCluster(voters, seed, options)
  cluster.elect()
  return cluster.run(100)
}
