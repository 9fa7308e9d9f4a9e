/**
 * Helpers for tests of the administration: clusters with addresses for more servers, and operators.
 */
import { expect, onTestFinished } from 'vitest'
import { type Admin, KontikiError, openAdmin } from '../../src/index.ts'
import { Cluster, type CounterServer } from './servers.ts'

/** Short election timeouts, so that tests do not wait. */
export const brisk = {
  electionTimeoutMinMs: 200,
  electionTimeoutMaxMs: 400,
  heartbeatIntervalMs: 40,
}

/** The first `members` servers run and form a cluster. The others only have addresses. */
export async function start(
  members: number,
  places: number,
  settings = { raft: brisk },
): Promise<Cluster> {
  const cluster = await Cluster.start(places, settings, members)
  onTestFinished(() => cluster.end())
  return cluster
}

export function adminOf(of: Cluster): Admin {
  const admin = openAdmin({ servers: of.addresses })
  onTestFinished(() => admin.close())
  return admin
}

export function join(to: Cluster, id: string): Promise<CounterServer> {
  const servers = { [id]: to.addresses[id] as string }
  return to.open(id, { servers, join: true, raft: brisk })
}

export async function failureOf(operation: Promise<unknown>): Promise<KontikiError> {
  const error = await operation.then(
    () => null,
    (reason: unknown) => reason,
  )
  expect(error).toBeInstanceOf(KontikiError)
  return error as KontikiError
}

/** For example `a voter`, `d learner`. */
export function parts({ members }: Awaited<ReturnType<Admin['members']>>): string[] {
  return members.map(({ id, part }) => `${id} ${part}`).sort()
}
