/** The steps of operators' requests, with simulated members that execute each step at once. */
import fc from 'fast-check'
import { type MembershipGoal, nextMembershipStep } from 'kontiki/internal/consensus/client/index.js'
import type { Member, MemberPart, MembersAnswer } from 'kontiki/internal/consensus/wire/index.js'
import { describe, expect, test } from 'vitest'

const ids = ['a', 'b', 'c', 'd', 'e'] as const

function member(id: string, part: MemberPart): Member {
  const catchUp = part === 'learner' ? { round: 2, isCaughtUp: true, snapshot: null } : null
  return { id, address: `${id}:1`, movedTo: null, part, matchIndex: 9, silentMs: 0, catchUp }
}

function view(
  voters: readonly string[],
  learners: readonly string[],
  leaderId: string = voters[0] as string,
  index = 5,
): MembersAnswer {
  return {
    kind: 'members',
    leaderId,
    term: 1,
    index,
    isSettled: true,
    lastLogIndex: 9,
    commitIndex: 9,
    electionTimeoutMaxMs: 300,
    members: [
      ...voters.map((id) => member(id, 'voter')),
      ...learners.map((id) => member(id, 'learner')),
    ],
  }
}

function votersOf({ members }: MembersAnswer): string[] {
  return members.filter(({ part }) => part === 'voter').map(({ id }) => id)
}

interface Walk {
  readonly views: readonly MembersAnswer[]
  readonly steps: readonly string[]
  readonly refusal: string | null
}

/** Follows a request to its end. */
function walk(goal: MembershipGoal, first: MembersAnswer): Walk {
  const views = [first]
  const steps: string[] = []
  for (let now = first; ; views.push(now)) {
    const step = nextMembershipStep(goal, now, false)
    if (step.kind === 'done') return { views, steps, refusal: null }
    if (step.kind === 'refuse') return { views, steps, refusal: step.why }
    if (step.kind === 'wait') throw new Error(`it waits: ${step.why}`)
    steps.push(step.what)
    if (steps.length > 5) throw new Error(`no end: ${steps.join('; ')}`)
    if (step.kind === 'transfer') {
      const next = votersOf(now).find((id) => id !== now.leaderId) as string
      now = { ...now, leaderId: next }
    } else {
      const { voters, learners, basedOn, addresses } = step.question
      expect(basedOn).toBe(now.index)
      // Every new voter was a learner before, and every member has an address.
      for (const id of voters) expect(now.members.some((known) => known.id === id)).toBe(true)
      expect(Object.keys(addresses).sort()).toEqual([...voters, ...learners].sort())
      const leaderId = voters.includes(now.leaderId) ? now.leaderId : (voters[0] as string)
      now = view(voters, learners, leaderId, now.index + 1)
    }
  }
}

const clusters = fc
  .tuple(fc.shuffledSubarray([...ids], { minLength: 1 }), fc.nat({ max: 4 }), fc.nat({ max: 4 }))
  .map(([members, learnersMax, at]) => {
    const count = Math.min(learnersMax, members.length - 1)
    const voters = members.slice(0, members.length - count)
    return view(voters, members.slice(voters.length), voters[at % voters.length])
  })

const goals: fc.Arbitrary<MembershipGoal> = fc
  .tuple(fc.constantFrom(...ids), fc.constantFrom(...ids), fc.boolean(), fc.nat({ max: 3 }))
  .map(([id, old, votes, kind]): MembershipGoal => {
    const address = `${id}:1`
    if (kind === 0) return { kind: 'add', id, address, votes }
    if (kind === 1) return { kind: 'promote', id }
    return kind === 2 ? { kind: 'remove', id } : { kind: 'replace', old, id, address }
  })

describe('any request for any members', () => {
  test('is fulfilled or refused, and never removes more voters than requested', () => {
    fc.assert(
      fc.property(goals, clusters, (goal, first) => {
        const { views, refusal } = walk(goal, first)
        const last = views.at(-1) as MembersAnswer
        const leaves = goal.kind === 'remove' ? 1 : 0
        const fewest = Math.min(...views.map((each) => votersOf(each).length))
        expect(fewest).toBeGreaterThanOrEqual(Math.max(1, votersOf(first).length - leaves))
        if (refusal !== null) return
        const part = last.members.find(({ id }) => id === goal.id)?.part
        if (goal.kind === 'remove') expect(part).toBeUndefined()
        else if (goal.kind === 'add' && !goal.votes) expect(part).toBe('learner')
        else if (goal.kind !== 'replace') expect(part).toBe('voter')
        else expect(last.members.some(({ id }) => id === goal.old)).toBe(false)
      }),
      { numRuns: 400 },
    )
  })

  test('can be continued from any step by another operator', () => {
    fc.assert(
      fc.property(goals, clusters, (goal, first) => {
        const whole = walk(goal, first)
        for (const [i, each] of whole.views.entries()) {
          const rest = walk(goal, each)
          expect(rest.steps).toEqual(whole.steps.slice(i))
          expect(rest.refusal).toBe(whole.refusal)
        }
      }),
      { numRuns: 100 },
    )
  })
})

describe('a server that is replaced', () => {
  test('transfers its leadership first, and passes on its vote in one change', () => {
    const goal = { kind: 'replace', old: 'a', id: 'd', address: 'd:1' } as const
    const { steps, views } = walk(goal, view(['a', 'b', 'c'], []))
    expect(steps).toEqual([
      'has a hand over the leadership',
      'adds d as a learner',
      'gives the vote of a to d',
    ])
    expect(views.map((each) => votersOf(each).length)).toEqual([3, 3, 3, 3])
  })

  test('may be the only one: afterwards the new one is alone', () => {
    const goal = { kind: 'replace', old: 'a', id: 'd', address: 'd:1' } as const
    expect(walk(goal, view(['a'], [])).steps).toEqual([
      'adds d as a learner',
      'gives the vote of a to d',
    ])
  })

  test('may be a learner: another learner takes its place', () => {
    const goal = { kind: 'replace', old: 'e', id: 'd', address: 'd:1' } as const
    const { views } = walk(goal, view(['a', 'b', 'c'], ['e']))
    expect(votersOf(views.at(-1) as MembersAnswer)).toEqual(['a', 'b', 'c'])
  })

  test('is not replaced by a server that votes already, since a voter would be lost', () => {
    for (const [old, learners] of [
      ['b', []],
      ['a', []],
      ['e', ['e']],
    ] as const) {
      const goal = { kind: 'replace', old, id: 'c', address: 'c:1' } as const
      const { steps, refusal } = walk(goal, view(['a', 'b', 'c'], learners))
      expect(steps).toEqual([])
      expect(refusal).toBe(
        `c has a vote already, and ${old} is still a member; to have one less, remove ${old}`,
      )
    }
  })
})

describe('a server that has moved', () => {
  const now = view(['a', 'b', 'c'], ['d'])

  test('gets its new address, and nothing else changes', () => {
    const step = nextMembershipStep({ kind: 'update', id: 'b', address: 'new:1' }, now, false)
    const addresses = { a: 'a:1', b: 'new:1', c: 'c:1', d: 'd:1' }
    const question = { voters: ['a', 'b', 'c'], learners: ['d'], addresses }
    expect(step).toMatchObject({ what: 'records that b is at new:1', question })
  })

  test.each([
    ['b', 'b:1', { kind: 'done' }],
    ['b', 'c:1', { kind: 'refuse', why: 'c is at c:1 already' }],
    ['x', 'x:1', { kind: 'refuse', why: 'x is not a member: the members are a, b, c, d' }],
  ])('%s at %s: %j', (id, address, step) => {
    expect(nextMembershipStep({ kind: 'update', id, address }, now, false)).toEqual(step)
  })
})

describe('a request waits', () => {
  const goal = { kind: 'promote', id: 'd' } as const

  test('until another change is completed', () => {
    const now = { ...view(['a', 'b', 'c'], ['d']), isSettled: false }
    expect(nextMembershipStep(goal, now, false)).toMatchObject({ kind: 'wait' })
  })

  test.each<[string, Partial<Member>, string]>([
    ['has not answered', { silentMs: null }, 'd has not answered yet at d:1'],
    ['is behind', { matchIndex: 4 }, 'd has 4 of 9 entries, in round 1'],
    [
      'takes a snapshot',
      { catchUp: { round: 1, isCaughtUp: false, snapshot: { sentBytes: 3, totalBytes: 7 } } },
      'd has 3 of 7 bytes of the snapshot',
    ],
  ])('for a learner that %s', (_, how, why) => {
    const behind = { round: 1, isCaughtUp: false, snapshot: null }
    const learner = { ...member('d', 'learner'), catchUp: behind, ...how }
    const now = { ...view(['a', 'b', 'c'], []) }
    const members = [...now.members, learner]
    expect(nextMembershipStep(goal, { ...now, members }, false)).toMatchObject({ why })
  })
})
