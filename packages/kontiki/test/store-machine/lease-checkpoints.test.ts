/** With checkpoints, a lease ends although the leader changes, and still never too early. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import {
  checkpointsFeature,
  decodeStoreResult,
  encodeStoreRequest,
  type StoreCommand,
  StoreMachine,
} from '../../src/store/machine/index.ts'

const tickMs = 250

/** A log whose leaders each begin with the snapshot of some earlier moment. */
class Cluster {
  nowMs = 0
  term = 1
  leader = new StoreMachine()
  /** The entries after the snapshot, of which the leader may not have applied the last ones. */
  #log: [bytes: Uint8Array, term: number][] = []
  #applied = 0
  #snapshot: Uint8Array[]

  constructor(names: string[] = [checkpointsFeature]) {
    this.leader.features.activate({ version: 1, names })
    this.#snapshot = [...this.leader.snapshot()]
    this.leader.lead(this.term)
  }

  commit(command: StoreCommand) {
    this.#log.push([encodeStoreRequest(command), this.term])
    return decodeStoreResult(this.catchUp())
  }

  catchUp(): Uint8Array {
    let result: Uint8Array = new Uint8Array()
    for (const [bytes, term] of this.#log.slice(this.#applied)) {
      result = this.leader.apply(bytes, { term, index: ++this.#applied })
    }
    return result
  }

  takeSnapshot(): void {
    this.catchUp()
    this.#snapshot = [...this.leader.snapshot()]
    this.#log = []
    this.#applied = 0
  }

  changeLeader(): void {
    this.leader = new StoreMachine()
    this.leader.restore(this.#snapshot)
    this.#applied = 0
    this.leader.lead(++this.term)
  }

  tick(): StoreCommand[] {
    this.nowMs += tickMs
    return this.leader.tick(this.nowMs)
  }

  run(seconds: number): void {
    for (let left = (seconds * 1000) / tickMs; left > 0; left--) {
      for (const command of this.tick()) this.commit(command)
    }
  }

  ask(kind: 'lease' | 'renewLease', leaseId = 1n) {
    this.catchUp()
    return this.leader.answer({ kind, leaseId })
  }
}

const grant = (leaseId: bigint, ttlSeconds: number): StoreCommand => {
  return { kind: 'grantLease', leaseId, ttlSeconds }
}

test.each([
  ['ends with checkpoints', [checkpointsFeature], 'error'],
  ['lasts for ever without them', [], 'lease'],
])('under changing leaders, a lease of 10 minutes %s', (_, names, kind) => {
  const cluster = new Cluster(names)
  cluster.commit(grant(1n, 600))
  for (let change = 0; change < 6; change++) {
    if (change < 4) expect(cluster.ask('lease').kind).toBe('lease')
    cluster.run(150)
    if (change % 2 === 0) cluster.takeSnapshot()
    cluster.changeLeader()
  }
  expect(cluster.ask('lease').kind).toBe(kind)
})

test('a renewal succeeds when the log has removed the checkpoint', () => {
  const cluster = new Cluster()
  cluster.commit(grant(1n, 600))
  cluster.run(200)
  expect(cluster.ask('renewLease')).toEqual({ kind: 'error', code: 'notLeader' })
  cluster.run(0.25)
  expect(cluster.ask('renewLease')).toMatchObject({ remainingMs: 600_000 })
  cluster.changeLeader()
  cluster.run(599)
  expect(cluster.ask('lease').kind).toBe('lease')
})

test.each([
  ['a minute', 100, 50],
  ['a tenth of its TTL', 6000, 500],
])('a lease that has used less than %s is renewed at once', (_, ttlSeconds, usedSeconds) => {
  const cluster = new Cluster()
  cluster.commit(grant(1n, ttlSeconds))
  for (let renewals = 0; renewals < 3; renewals++) {
    cluster.run(usedSeconds)
    expect(cluster.ask('renewLease')).toMatchObject({ remainingMs: 1000 * ttlSeconds })
  }
})

test("a former leader's checkpoint has no effect in a later term", () => {
  const cluster = new Cluster()
  cluster.commit(grant(1n, 600))
  cluster.run(1)
  cluster.changeLeader()
  cluster.commit({ kind: 'checkpoint', term: 1, round: 1, checkpoints: [[1n, 5]] })
  cluster.run(599)
  expect(cluster.ask('lease').kind).toBe('lease')
})

test('before the activation, a checkpoint is refused as by an earlier release', () => {
  const command = { kind: 'checkpoint', term: 1, round: 0, checkpoints: [] } as const
  expect(new Cluster([]).commit(command)).toEqual({ kind: 'error', code: 'malformed' })
})

test.each([1, 2, 3, 4])(
  'no lease ends early if commands are late or repeated (seed %d)',
  (seed) => {
    const [random, cluster] = [new Random(seed), new Cluster()]
    const [leaseIds, ttlSeconds] = [[1n, 2n, 3n], 200]
    const validUntil = new Map<bigint, number>()
    const sent: StoreCommand[] = []
    let [refusals, stalledUntil] = [0, 0]
    while (cluster.nowMs < 20_000_000) {
      const commands = cluster.tick()
      for (const command of commands) {
        if (command.kind === 'checkpoint') sent.unshift(command)
        if (command.kind !== 'revokeLease') continue
        expect(cluster.nowMs).toBeGreaterThanOrEqual(validUntil.get(command.leaseId) ?? 0)
        cluster.commit(command)
      }
      if (cluster.nowMs < stalledUntil) continue
      if (sent.length > 0 && random.chance(0.1)) cluster.commit(random.pick(sent.slice(0, 4)))
      if (random.chance(0.005)) cluster.takeSnapshot()
      if (random.chance(0.002)) {
        cluster.changeLeader()
        stalledUntil = cluster.nowMs + random.integer(0, 150_000)
      }
      const isProposed = commands.some((one) => one.kind === 'checkpoint' && one.checkpoints.length)
      if (cluster.nowMs < stalledUntil || !random.chance(isProposed ? 0.3 : 0.003)) continue
      const leaseId = random.pick(leaseIds)
      if (random.chance(0.3)) cluster.commit({ kind: 'revokeLease', leaseId, term: null })
      const isNew = cluster.commit(grant(leaseId, ttlSeconds))?.kind === 'done'
      if (!isNew && cluster.ask('renewLease', leaseId).kind === 'error') refusals += 1
      else validUntil.set(leaseId, cluster.nowMs + 1000 * ttlSeconds)
    }
    expect(refusals).toBeGreaterThan(10)
  },
)
