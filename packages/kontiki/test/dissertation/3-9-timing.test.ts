/**
 * §3.9, timing and availability: safety does not depend on timing, and a leader stays as long as
 * broadcasts take much less than an election timeout.
 */
import { describe, expect, test } from 'vitest'
import { OptionError } from '../../src/base/options.ts'
import { defaultOptions, raftOptions } from '../../src/consensus/raft/index.ts'
import { Cluster } from '../raft/cluster.ts'
import { Bench } from '../raft/harness.ts'
import { accepted, appendEntries } from '../raft/messages.ts'

describe('the timing requirement', () => {
  test('election timeouts are 150 to 300 ms by default, with several heartbeats in each', () => {
    const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = defaultOptions
    expect([electionTimeoutMinMs, electionTimeoutMaxMs]).toEqual([150, 300])
    expect(heartbeatIntervalMs * 2).toBeLessThan(electionTimeoutMinMs)
  })

  test('a heartbeat interval as long as an election timeout is refused', () => {
    expect(() => raftOptions({ heartbeatIntervalMs: 150 })).toThrow(OptionError)
    expect(() => raftOptions({ heartbeatIntervalMs: 149 })).not.toThrow()
  })

  test('followers that hear their leader start no election', () => {
    const cluster = new Cluster([[], [], []]).elect('s1').settle()
    for (let i = 0; i < 200; i++) {
      for (const id of ['s2', 's3']) cluster.at(id, (s) => s.elapse(50))
      cluster.at('s1', (s) => s.elapse(50)).settle()
    }
    expect(cluster.properties.elections).toBe(1)
    expect(cluster.leader.id).toBe('s1')
  })

  /** How long a server stays leader if every request is answered after `delayMs`. */
  function leadsForMs(delayMs: number): number {
    const bench = new Bench().lead()
    const start = bench.now
    const answers: { at: number; answer: ReturnType<typeof accepted> }[] = []
    while (bench.state.role.kind === 'leader' && bench.now < start + 5000) {
      for (const request of bench.takeSent('appendEntriesRequest')) {
        answers.push({ at: bench.now + delayMs, answer: accepted(request) })
      }
      const next = answers[0]
      if (next !== undefined && next.at <= bench.raft.nextDeadline) {
        bench.elapse(Math.max(0, next.at - bench.now))
        answers.shift()
        if (bench.state.role.kind === 'leader') bench.receive(next.answer)
      } else {
        bench.wake()
      }
    }
    return bench.now - start
  }

  for (const delayMs of [0, 5, 49, 51, 100, 140, 200, 240]) {
    test(`a leader stays if all of its heartbeats are answered after ${delayMs} ms`, () => {
      expect(leadsForMs(delayMs)).toBeGreaterThanOrEqual(5000)
    })
  }

  test('a leader whose answers take longer than an election timeout steps down', () => {
    expect(leadsForMs(400)).toBeLessThan(1000)
  })
})

describe('safety does not depend on timing', () => {
  test('late or needless ticks cause one election at most', () => {
    const bench = new Bench({ log: [1, 1] })
    for (let i = 0; i < 20; i++) bench.step({ kind: 'tick' })
    expect(bench.state).toMatchObject({ currentTerm: 1, role: { kind: 'follower' } })
    bench.now += 1_000_000
    bench.step({ kind: 'tick' })
    expect(bench.state).toMatchObject({ currentTerm: 2, role: { kind: 'candidate' } })
    expect(bench.logTerms).toEqual([1, 1])
  })

  test('after a pause a waiting message is handled before the election timeout', () => {
    const bench = new Bench({ currentTerm: 1 })
    bench.now += 1_000_000
    bench.batch(() => bench.receive(appendEntries('s2', { term: 1 })).step({ kind: 'tick' }))
    expect(bench.state.role).toMatchObject({ kind: 'follower', leaderId: 's2' })
    expect(bench.state.currentTerm).toBe(1)
  })

  test('the core rejects a time that goes back', () => {
    const bench = new Bench().elapse(100).step({ kind: 'tick' })
    bench.now = 99
    expect(() => bench.step({ kind: 'tick' })).toThrow('time does not go back')
  })
})
