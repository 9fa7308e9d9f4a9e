/** Three servers with some content, and the measurement of one request to them. */
import { setTimeout as delay } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { openAdmin } from 'kontiki'
import { Group } from '../load/group.mjs'
import { CountingClient } from './client.ts'
import type { Kind, Trial } from './kinds.ts'
import type { Usage } from './meter.ts'
import type { Content, ServerState } from './server.ts'

/** Each figure of {@link Usage} is the highest of the three servers. */
export interface Result extends Usage {
  /** Until the response is complete, and all servers have applied the request. */
  readonly timeMs: number
  /** The longest time of a small read on the same connection meanwhile. */
  readonly otherCallMs: number
  /** Terms that began, apart from those that the request asks for. */
  readonly newTerms: number
}

/** The meters continue after a request, for work that it has left to the servers' timers. */
const aftermathMs = 300

export class Cluster {
  readonly content: Content
  readonly #size: number
  readonly #group: Group

  private constructor(content: Content, size: number, group: Group) {
    this.content = content
    this.#size = size
    this.#group = group
  }

  static async start(content: Content, size: number): Promise<Cluster> {
    const cluster = new Cluster(
      content,
      size,
      await Group.start('stalls/server.js', { content, size }),
    )
    try {
      await cluster.#settled()
      await cluster.#group.askAll('fill')
      return cluster
    } catch (error) {
      await cluster.stop()
      throw error
    }
  }

  stop(): Promise<void> {
    return this.#group.stop()
  }

  async measure(kind: Kind): Promise<Result> {
    await this.#group.askAll('collectGarbage')
    // The collection can cause an election.
    await delay(aftermathMs)
    const [leader, follower] = await this.#settled()
    const client = new CountingClient(leader.etcdPort)
    const admin = openAdmin({ servers: leader.address })
    try {
      await admin.members()
      return await this.#measure(kind, { size: this.#size, client, admin, leader, follower })
    } finally {
      client.close()
      await admin.close()
    }
  }

  async #measure({ run, bytesEach, terms = 0 }: Kind, trial: Trial): Promise<Result> {
    await this.#group.askAll('startMeter')
    const began = performance.now()
    const timed = run(trial).then(async (length) => {
      if (bytesEach !== undefined && !(Number(length) >= bytesEach * trial.size)) {
        throw new Error(`the response has only ${length} bytes`)
      }
      await this.#settled()
      return performance.now() - began
    })
    const reading = this.content === 'machine' ? Number.NaN : longestRead(trial.client, timed)
    const [timeMs, otherCallMs] = await Promise.all([timed, reading])
    await delay(aftermathMs)
    const usages = await this.#group.askAll<Usage>('stopMeter')
    const most = (name: keyof Usage): number => Math.max(...usages.map((one) => one[name] ?? NaN))
    const [{ term }] = await this.#settled()
    return {
      timeMs,
      otherCallMs,
      newTerms: term - trial.leader.term - terms,
      pauseMs: most('pauseMs'),
      ownPauseMs: most('ownPauseMs'),
      pauseCpuMs: most('pauseCpuMs'),
      peakBytes: most('peakBytes'),
      addedBytes: most('addedBytes'),
    }
  }

  /** Waits until all servers have applied the leader's log. Returns the leader and a follower. */
  #settled(): Promise<[ServerState, ServerState]> {
    const look = async (): Promise<[ServerState, ServerState] | null> => {
      const states = await this.#group.askAll<ServerState>('state')
      const leader = states.find(({ role }) => role === 'leader')
      const follower = states.find(({ role }) => role === 'follower')
      if (leader === undefined || follower === undefined || leader.commitIndex === 0) return null
      const isSettled = states.every(({ term, lastApplied }) => {
        return term === leader.term && lastApplied === leader.commitIndex
      })
      return isSettled ? [leader, follower] : null
    }
    return waitFor('a leader whose log all servers have applied', look, 60_000, 5)
  }
}

/** Reads one key again and again until a request ends. Returns the longest time of that. */
async function longestRead(client: CountingClient, request: Promise<unknown>): Promise<number> {
  const ended = request.then(
    () => true,
    () => true,
  )
  let longestMs = 0
  do {
    const began = performance.now()
    await client.call('KV/Range', 'RangeRequest', { key: Buffer.from('a'), serializable: true })
    longestMs = Math.max(longestMs, performance.now() - began)
  } while (!(await Promise.race([ended, delay(5, false)])))
  return longestMs
}
