/** Leaders and followers whose state machine stalls, or whose process pauses again and again. */
import { describe, expect, it } from 'vitest'
import { Bench } from './harness.ts'
import { appendEntries } from './messages.ts'
import { ledCluster, type TimedCluster, type TimedServer } from './timed-cluster.ts'

/** Lets the state machine of a server take this long for each further command. */
function slowDown(server: TimedServer, commandMs: number): void {
  const { raft } = server
  const takeEffects = raft.takeEffects.bind(raft)
  let [doneIndex, doneAt] = [raft.state.lastApplied, null as number | null]
  raft.takeEffects = () => {
    const effects = takeEffects()
    for (const { index, kind } of effects.apply) {
      if (kind !== 'command' || index <= doneIndex) continue
      doneAt ??= server.now + commandMs
      if (server.now < doneAt) {
        raft.takeBack(index)
        break
      }
      ;[doneIndex, doneAt] = [index, null]
    }
    return effects
  }
}

/** Lets the entries of a server wait for a snapshot, from the cluster's time `from` on. */
function takeSnapshot(server: TimedServer, from: number, ms: number): void {
  const { raft } = server
  const takeEffects = raft.takeEffects.bind(raft)
  raft.takeEffects = () => {
    const effects = takeEffects()
    const [first] = effects.apply
    const isCopying = server.now >= from && server.now < from + ms
    if (first !== undefined && isCopying) raft.takeBack(first.index, 'snapshot')
    return effects
  }
}

/** Runs the cluster, while its leader gets a command every 20 ms. */
function runWithCommands(cluster: TimedCluster, ms: number): TimedCluster {
  return cluster.run(ms, () => {
    if (cluster.now % 20 === 0) cluster.servers.find(({ leads }) => leads)?.propose('x')
  })
}

/** Runs the cluster, and pauses the chosen servers for 400 of each 500 ms. */
function runWithPauses(cluster: TimedCluster, ms: number, chosen: () => TimedServer[]): void {
  cluster.run(ms, () => {
    if (cluster.now % 500 === 0) for (const one of chosen()) one.pausedUntil = cluster.now + 400
  })
}

/** A cluster whose timeouts have grown, after two pauses of all servers. */
function patientCluster(): TimedCluster {
  const cluster = ledCluster(3, 1, { adaptiveTimeoutMaxMs: 5000 })
  for (const _ of [1, 2, 3]) {
    for (const server of cluster.servers) server.pausedUntil = cluster.now + 700
    cluster.run(1500)
  }
  return cluster
}

it.each([
  [true, [], true],
  [true, [1], false],
  [false, [], false],
  [false, [1], false],
])(
  'with tolerateSlowDisks %s, the answer to entries %j has a condition: %s',
  (isOn, entries, has) => {
    const bench = new Bench({ options: { tolerateSlowDisks: isOn } })
    bench.receive(appendEntries('s2', { term: 1, entries }))
    const { condition } = bench.takeOnly('appendEntriesResponse')
    expect(condition).toEqual(has ? { lastApplied: 0, isImpaired: false } : undefined)
  },
)

describe('a stalled state machine', () => {
  it.each([
    [0, 2000, 2001],
    [1400, 2800, 3000],
  ])('that takes %i ms on the others is left after %i to %i ms', (otherMs, leastMs, mostMs) => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    slowDown(leader, Infinity)
    for (const follower of followers) slowDown(follower, otherMs)
    leader.propose('x')
    while (leader.state.applyBacklog === null) cluster.run(1)
    const { since } = leader.state.applyBacklog
    while (leader.state.transfer === null && cluster.now <= since + mostMs) {
      cluster.run(1)
      leader.step({ kind: 'tick' })
    }
    expect(cluster.now - since).toBeGreaterThanOrEqual(leastMs)
    expect(cluster.now - since).toBeLessThanOrEqual(mostMs)
  })

  it('of the leader causes one transfer, after two seconds', () => {
    const cluster = ledCluster()
    const { leader, term } = cluster
    slowDown(leader, Infinity)
    leader.propose('x')
    expect(cluster.run(1900).leader).toBe(leader)
    expect(cluster.run(300).leader).not.toBe(leader)
    expect(cluster.run(20_000).term).toBe(term + 1)
    const stalls = leader.notices.filter(({ kind }) => kind === 'machineStalled')
    expect(stalls).toEqual([{ kind: 'machineStalled', isStalled: true }])
  })

  it('is also one that continues, but falls ever further behind', () => {
    const cluster = ledCluster()
    const { leader } = cluster
    slowDown(leader, 300)
    cluster.run(8000, () => cluster.now % 100 === 0 && leader.propose('x'))
    expect(cluster.leader).not.toBe(leader)
  })

  it.each([
    [5000, 5000],
    [5000, 3000],
    [Infinity, Infinity],
  ])('causes no election with %d ms on the leader and %d ms on the others', (ownMs, otherMs) => {
    const cluster = ledCluster()
    const { leader, followers, term } = cluster
    slowDown(leader, ownMs)
    for (const follower of followers) slowDown(follower, otherMs)
    leader.propose('x')
    expect(cluster.run(20_000).term).toBe(term)
  })

  it.each([0, 1])('of follower %i makes the other follower the successor', (place) => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    for (const server of [leader, followers[place] as TimedServer]) slowDown(server, Infinity)
    leader.propose('x')
    expect(cluster.run(3000).leader).toBe(followers[1 - place])
  })

  it.each([0, 1])('of follower %i leaves the next election to the other follower', (place) => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    slowDown(followers[place] as TimedServer, Infinity)
    leader.propose('x')
    cluster.run(3000).killLeader()
    expect(cluster.elect()).toBeLessThan(40)
    expect(cluster.leader).toBe(followers[1 - place])
  })

  it('hands over to a peer that reports no health only after a long time', () => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    for (const { state } of followers)
      state.options = { ...state.options, tolerateSlowDisks: false }
    if (leader.state.role.kind === 'leader') {
      cluster.run(10)
      for (const peer of leader.state.role.peers.values()) peer.health.condition = null
    }
    slowDown(leader, Infinity)
    leader.propose('x')
    expect(cluster.run(15_000).leader).toBe(leader)
    expect(cluster.run(2000).leader).not.toBe(leader)
  })
})

describe('a wait for a snapshot', () => {
  it('of the leader alone causes one transfer, after about two seconds', () => {
    const cluster = ledCluster()
    const { leader, term } = cluster
    takeSnapshot(leader, cluster.now, 6000)
    expect(runWithCommands(cluster, 1900).leader).toBe(leader)
    expect(runWithCommands(cluster, 500).leader).not.toBe(leader)
    expect(runWithCommands(cluster, 5000).term).toBe(term + 1)
  })

  it('of the successor alone causes another transfer', () => {
    const cluster = ledCluster()
    for (const _ of [1, 2]) {
      const { leader } = cluster
      takeSnapshot(leader, cluster.now, 3000)
      expect(runWithCommands(cluster, 2400).leader).not.toBe(leader)
    }
  })

  it('that is short causes no transfer', () => {
    const cluster = ledCluster()
    const { leader, term } = cluster
    takeSnapshot(leader, cluster.now, 1900)
    expect(runWithCommands(cluster, 5000).term).toBe(term)
  })

  it.each([0, 1])('of follower %i too makes the other follower the successor', (place) => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    takeSnapshot(leader, cluster.now, 6000)
    takeSnapshot(followers[place] as TimedServer, cluster.now + 500, 6000)
    expect(runWithCommands(cluster, 2400).leader).toBe(followers[1 - place])
  })

  it.each([
    [-500, 0],
    [0, 0],
    [100, 0],
    [900, 0],
    [1500, 1],
  ])('of all servers, %i ms later on the followers, causes %i elections', (laterMs, elections) => {
    const cluster = ledCluster()
    const { term, now } = cluster
    for (const one of cluster.servers)
      takeSnapshot(one, now + 500 + (one.leads ? 0 : laterMs), 8000)
    expect(runWithCommands(cluster, 11_000).term).toBe(term + elections)
  })
})

describe('pauses that take most of the time', () => {
  it('make the leader hand over', () => {
    const cluster = patientCluster()
    const { leader, term } = cluster
    runWithPauses(cluster, 25_000, () => [leader])
    expect([leader.leads, cluster.term]).toEqual([false, term + 1])
  })

  it('cause no election if all servers have them', () => {
    const cluster = patientCluster()
    const { term } = cluster
    runWithPauses(cluster, 25_000, () => cluster.servers)
    expect(cluster.term).toBe(term)
  })

  it('cause one election if they come with the leadership', () => {
    const cluster = patientCluster()
    const { term } = cluster
    runWithPauses(cluster, 50_000, () => cluster.servers.filter(({ leads }) => leads))
    expect(cluster.term).toBe(term + 1)
  })
})

describe('earlier pauses of one follower', () => {
  it.each([false, true])('do not delay the election, if its log is longer: %s', (isLonger) => {
    const cluster = ledCluster(3, 1, { adaptiveTimeoutMaxMs: 5000 })
    const { leader, followers } = cluster
    const paused = followers[0] as TimedServer
    for (const _ of [1, 2, 3, 4]) {
      paused.pausedUntil = cluster.now + 1000
      cluster.run(2000)
    }
    expect(paused.state.options.electionTimeoutMinMs).toBeGreaterThan(2000)
    if (isLonger) leader.propose('x')
    leader.sent = leader.sent.filter(({ to }) => to === paused.id)
    cluster.run(1).servers = followers
    expect(cluster.elect(10_000)).toBeLessThan(700)
  })
})

describe('a transfer to any voter', () => {
  const transfer = { kind: 'transfer', transferId: 1, to: null } as const

  it.each([
    [3, 2],
    [5, 3],
  ])('is refused at once if of %i voters %i have closed their connections', (voters, closed) => {
    const { leader, followers } = ledCluster(voters)
    for (const { id } of followers.slice(0, closed)) leader.step({ kind: 'disconnected', from: id })
    expect(leader.step(transfer).takeAnswers()).toMatchObject([{ kind: 'transferRefused' }])
  })

  it.each([0, 1])('avoids follower %i, which has closed its connection', (place) => {
    const { leader, followers } = ledCluster()
    leader.step({ kind: 'disconnected', from: `${followers[place]?.id}` }).step(transfer)
    expect(leader.state.transfer?.to).toBe(followers[1 - place]?.id)
  })

  it('ends when the successor closes its connection', () => {
    const { leader } = ledCluster()
    const from = `${leader.step(transfer).state.transfer?.to}`
    expect(leader.step({ kind: 'disconnected', from }).takeAnswers()).toMatchObject([
      { kind: 'transferRefused' },
    ])
  })
})
