/** A session repeats a run exactly, and takes actions at any time. */
import { expect, test } from 'vitest'
import { branchOff } from '../src/engine/branch.ts'
import type { Moment } from '../src/engine/recording.ts'
import { type Action, ClusterRun, type Plan } from '../src/engine/session.ts'

const plan: Plan = { script: 'servers 1 2 3 4 5', seed: 42, mistake: null, actions: [] }

function play(actions: readonly Action[], until = 700): ClusterRun {
  const session = new ClusterRun({ ...plan, actions })
  session.runTo(until)
  return session
}

function leaderOf({ servers }: Moment): string {
  return servers.find(({ role }) => role === 'leader')?.id ?? 'none'
}

const leader = leaderOf(play([]).last)

test('a cluster elects a leader, and commits what a client sends', () => {
  const { last } = play([{ time: 500, text: `propose ${leader} "x=5"` }])
  expect(last.breach).toBe(null)
  for (const { log, commitIndex } of last.servers) {
    expect(log.map(({ text }) => text)).toEqual(['', 'x=5'])
    expect(commitIndex).toBe(2)
  }
})

test('the same plan gives the same moments', () => {
  const actions = [
    { time: 300, text: `crash ${leader}` },
    { time: 512.25, text: `restart ${leader}` },
  ]
  const [one, other] = [play(actions), play(actions)]
  expect(one.moments).toEqual(other.moments)
  expect(one.flights).toEqual(other.flights)
  expect(new ClusterRun({ ...plan, seed: 43 }).last).not.toEqual(one.moments[0])
})

test('an action at the end of a run has the same effect as one that was planned', () => {
  const session = play([], 400)
  const action = { time: session.last.time, text: `partition ${leader} | ${others()}` }
  session.act(action)
  session.runTo(900)
  expect(session.moments).toEqual(play([action], 900).moments.slice(0, session.moments.length))
  expect(leaderOf(session.last)).not.toBe('none')
})

function others(): string {
  return plan.script
    .split(' ')
    .filter((id) => /\d/.test(id) && id !== leader)
    .join(' ')
}

test('each action on a server has its effect', () => {
  const [id = ''] = others().split(' ')
  const after = (text: string, ms: number) => {
    const { servers, breach } = play([{ time: 500, text }], 500 + ms).last
    expect(breach).toBe(null)
    return servers.find((server) => server.id === id)
  }
  expect(after(`suspend ${id}`, 5)).toMatchObject({ status: 'paused', currentTerm: 1 })
  expect(after(`timeout ${id}`, 5)).toMatchObject({ role: 'candidate', currentTerm: 2 })
  expect(after(`transfer ${id} at ${leader}`, 100)).toMatchObject({ role: 'leader' })
  const wiped = { status: 'stopped', currentTerm: 0, log: [] }
  expect(after(`crash ${id}; wipe ${id}`, 5)).toMatchObject(wiped)
})

test('a command that is not possible changes nothing', () => {
  const { last } = play([{ time: 400, text: `restart ${leader}` }])
  expect(last.breach).toBe(null)
  expect(leaderOf(last)).toBe(leader)
})

test('an action ends a script, and the cluster goes on by itself', () => {
  const script = 'servers 1 2 3\ntimeout 1; deliver\npropose 1 "never"'
  const session = new ClusterRun({ ...plan, script, actions: [{ time: 12, text: 'cut 1↔3' }] })
  session.runTo(600)
  expect(session.scriptEnd).toBeLessThan(12)
  expect(session.last.cut).toEqual(['1→3', '3→1'])
  expect(session.last.servers.flatMap(({ log }) => log.map(({ text }) => text))).not.toContain(
    'never',
  )
})

test('messages that are lost on a cut link end there', () => {
  const session = play([{ time: 300, text: `cut ${leader}↔${others().split(' ')[0]}` }], 302)
  const inFlight = session.last.inFlight.map((id) => session.flights[id])
  expect(inFlight.every((flight) => flight?.endedAt === null)).toBe(true)
  expect(
    session.flights.every(({ id, endedAt }) => {
      return endedAt !== null || session.last.inFlight.includes(id)
    }),
  ).toBe(true)
})

test('an action replaces the later actions, also those that have not been played yet', () => {
  const later = [300, 400].map((time) => ({ time, text: 'cut 1↔2' }))
  const action = { time: 200, text: 'crash 3' }
  const exactlyThere = play(later, 190)
  for (const session of [play(later), exactlyThere]) {
    const time = session === exactlyThere ? session.last.time : action.time
    const { run } = branchOff(session, { ...action, time })
    expect(run.plan.actions).toEqual([{ ...action, time }])
    expect(run.last.time).toBeCloseTo(time, 2)
  }
})

test('an action replaces one of the same time that is not shown yet', () => {
  const session = play([{ time: 0, text: 'crash 1' }])
  const { run } = branchOff(session, { time: 0, text: 'crash 2' })
  expect(run.plan.actions).toEqual([{ time: 0, text: 'crash 2' }])
})

test('an action does not move the timers, unless it is from a link in the first format', () => {
  const firstCampaign = (actions: Action[]): number =>
    play(actions).moments.find(({ servers }) => servers.some((one) => one.currentTerm > 0))?.time ??
    0
  const action = { time: 20, text: 'heal' }
  expect(firstCampaign([action])).toBeCloseTo(firstCampaign([]), 2)
  expect(firstCampaign([{ ...action, repeatsPause: true }])).toBeCloseTo(firstCampaign([]) - 20, 2)
})

test('an action after the last event of `run` happens at its own time', () => {
  const script = 'servers 1 2 3\nrun 100ms; timeout 1'
  const session = new ClusterRun({ ...plan, script, actions: [{ time: 40, text: 'crash 2' }] })
  session.advance()
  expect(session.last).toMatchObject({ time: 40, what: expect.stringContaining('s2 stops') })
})

test('a disk that the script has paused works again after an action', () => {
  const script = 'servers 1 2 3\ndisk all holds; timeout 1; disk all saves'
  const session = new ClusterRun({ ...plan, script, actions: [{ time: 17, text: 'heal' }] })
  session.runTo(100)
  expect(leaderOf(session.last)).toBe('1')
})

test('a server with an empty log loses its vote with its disk', () => {
  const actions = ['timeout 1', 'crash 1', 'wipe 1'].map((text, i) => ({ time: 5 * i, text }))
  const votes = [5, 10].map((until) => play(actions, until).last.servers[0]?.votedFor)
  expect(votes).toEqual(['1', null])
})
