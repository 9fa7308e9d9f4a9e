/** Databases in simulated time, whose helpers need no processes. */
import { openCluster } from '@kontiki/testing'
import { type DefinedRunner, DiskMachine } from 'kontiki/internal/api/machines/index.js'
import { type MockInstance, onTestFinished, type TestContext, vi } from 'vitest'
import { Database } from '../../src/client/database.ts'
import type { Route } from '../../src/client/route.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { encodeRequest } from '../../src/engine/requests.ts'
import { type DatabaseDefinition, defineDatabase } from '../../src/index.ts'
import type { DatabaseFile } from '../../src/member/database-file.ts'
import { openSimulated } from '../../src/member/simulated.ts'
import { TrialJobs } from '../../src/member/trial-jobs.ts'
import { SimulatedClock } from '../clock.ts'
import { Copy, newFolder } from '../copy.ts'

export function hasDriver(): boolean {
  try {
    openDriver(':memory:').close()
    return true
  } catch (error) {
    if ((error as { code?: string }).code === 'NO_DRIVER') return false
    throw error
  }
}

export function requireDriver({ skip }: TestContext): void {
  skip(!hasDriver(), 'SQLite needs Node 24, or `npm run tool -- sqlite driver`')
}

export function untilTestEnds<Spy extends Pick<MockInstance, 'mockRestore'>>(spy: Spy): Spy {
  onTestFinished(() => spy.mockRestore())
  return spy
}

/** A copy whose helpers take no time, unless a test calls `slowDownTrials`. */
export class SimulatedCopy extends Copy {
  readonly clock: SimulatedClock
  /** The delays of the next replies of helpers. */
  readonly #delaysMs: number[]

  constructor(definition: DatabaseDefinition = {}, folder = newFolder()) {
    const runtime = new SimulatedClock()
    const delaysMs: number[] = []
    const ended = new AbortController().signal
    const process = { runtime, ended, helperMs: () => delaysMs.pop() ?? 0 }
    const runner = defineDatabase(definition).create() as DefinedRunner
    super(definition, folder, openSimulated(runner, folder, process) as DatabaseFile)
    this.clock = runtime
    this.#delaysMs = delaysMs
  }

  /** Makes a statement with the text `takes 500 ms` take that long in the trial of a helper. */
  slowDownTrials(): void {
    const { runTrial } = TrialJobs.prototype
    const delaysMs = this.#delaysMs
    const spy = untilTestEnds(vi.spyOn(TrialJobs.prototype, 'runTrial'))
    spy.mockImplementation(function (this: TrialJobs, request) {
      const text = Buffer.from(encodeRequest(request)).toString()
      delaysMs.push(Number(/takes (\d+) ms/.exec(text)?.[1] ?? 0))
      return runTrial.call(this, request)
    })
  }

  /** Returns another client, whose route may differ. */
  connect(changes: Partial<Route> = {}): Database {
    return new Database({ ...this.route, ...changes }, [])
  }

  /** Returns the part of a route by which the program of a member uses this copy directly. */
  asOwnCopy(): NonNullable<Route['copy']> {
    const { file } = this
    return {
      read: (query) => file.read(query, Infinity),
      reaching: (index) => file.reaching(index),
      backup: (path) => file.backup(path),
      announced: async () => {},
      migrated: [],
      requests: file.requests,
    }
  }
}

/** Opens a simulated cluster, and returns the databases of two members and of a client. */
export async function openMembers(database: DatabaseDefinition, seed = 1) {
  const opened = vi.spyOn(DiskMachine.prototype, 'callsOf')
  const cluster = openCluster(3, { database, seed })
  const members = opened.mock.results.map(({ value }) => value as Database)
  opened.mockRestore()
  // The calls of a member do not make time pass. Closing the cluster ends this wait.
  cluster.run(600_000).catch(() => {})
  await cluster.db.ready()
  const at = cluster.serverIds.indexOf(cluster.leader as string)
  const [leader, follower] = [members[at], members[(at + 1) % 3]] as [Database, Database]
  return { cluster, leader, follower, client: cluster.db }
}
