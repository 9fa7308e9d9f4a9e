/** The leader's plan, for all small arrangements of members and addresses. */
import { expect, test } from 'vitest'
import { blockedSteps, nextDecision, readinessFor } from '../../src/cluster/discovery/autopilot.ts'
import type { AutopilotInput } from '../../src/cluster/discovery/member-health.ts'
import type { InstanceInfo } from '../../src/cluster/discovery/messages.ts'
import type { AdminQuestion, Member } from '../../src/consensus/wire/index.ts'
import { info } from './instance-info.ts'

/** With `FULL=1`, the arrangements have one more instance, and take minutes. */
const instancesMax = process.env.FULL === '1' ? 6 : 5

interface Recorded {
  readonly id: string
  readonly incarnation: number
  readonly address: string
  readonly part: 'voter' | 'learner'
}

/** A cluster in which each change takes effect at once, and each running learner has caught up. */
class Model {
  members: readonly Recorded[]
  running: readonly InstanceInfo[]
  leaderId = 'i1'
  replaceAfterMs = 10_000
  readonly size: number

  constructor(size: number, members: readonly Recorded[], running: readonly InstanceInfo[]) {
    this.size = size
    this.members = members
    this.running = running.map((one) => ({ ...one, size: one.size || size }))
  }

  get voters(): Recorded[] {
    return this.members.filter(({ part }) => part === 'voter')
  }

  get hasMajority(): boolean {
    return 2 * this.voters.filter((one) => this.instanceOf(one)).length > this.voters.length
  }

  get input(): AutopilotInput {
    const members = this.members.map((member): Member => {
      const { id, address, part } = member
      const at = this.instanceOf(member)?.address
      const catchUp = part === 'voter' ? null : { round: 1, isCaughtUp: !!at, snapshot: null }
      const movedTo = at === undefined || at === address ? null : at
      return { id, address, part, movedTo, catchUp, matchIndex: 9, silentMs: at ? 0 : 60_000 }
    })
    const log = { term: 1, index: 1, lastLogIndex: 9, commitIndex: 9, electionTimeoutMaxMs: 400 }
    return {
      view: { kind: 'members', leaderId: this.leaderId, isSettled: true, members, ...log },
      ...{ size: this.size, replaceAfterMs: this.replaceAfterMs, running: this.running },
      closed: [],
      incarnationOf: (id) => this.members.find((one) => one.id === id)?.incarnation ?? null,
      awaitedMs: () => 0,
      hasFullDisk: () => false,
    }
  }

  instanceOf({ incarnation }: Recorded): InstanceInfo | undefined {
    return this.running.find((one) => one.incarnation === incarnation)
  }

  /** Follows the plan to its end. Returns the first rule that it breaks; null if there is none. */
  settle(): string | null {
    for (let steps = 0; steps < 30; steps++) {
      const decision = nextDecision(this.input)
      if (decision === null) return null
      const working = this.voters.filter((one) => this.instanceOf(one)?.isLeaving === false)
      this.#apply(decision.question)
      const addresses = new Set(this.members.map(({ address }) => address))
      const isKept = working.every(({ id }) => this.voters.some((one) => one.id === id))
      if (addresses.size < this.members.length) return `an address is taken twice: ${decision.text}`
      if (!this.hasMajority) return `the majority is lost: ${decision.text}`
      if (!isKept) return `a working voter loses its vote: ${decision.text}`
    }
    return 'the plan does not end'
  }

  #apply(question: AdminQuestion): void {
    if (question.kind === 'transfer') this.leaderId = question.to as string
    if (question.kind !== 'change') return
    const { voters, learners, addresses } = question
    this.members = [...voters, ...learners].map((id) => {
      const known = [...this.members, ...this.running].find((one) => one.id === id)
      const part = voters.includes(id) ? 'voter' : 'learner'
      return { id, part, incarnation: known?.incarnation ?? 0, address: addresses[id] ?? '' }
    })
  }
}

const at = (host: number): string => `host${host}:1`

function recorded(voters: number, learners = 0): Recorded[] {
  return Array.from({ length: voters + learners }, (_, index) => {
    const { id, incarnation, address } = info(index + 1)
    return { id, incarnation, address, part: index < voters ? 'voter' : 'learner' }
  })
}

/**
 * Yields each way to place instances: each is dead, at one of the recorded addresses that is still
 * free, or at a new address. Instances after the members are new, and always run.
 */
function* placements(members: number, all: number, chosen: number[] = []): Generator<number[]> {
  if (chosen.length === all) {
    yield chosen
    return
  }
  const hosts = Array.from({ length: members }, (_, index) => index + 1)
  const dead = chosen.length > 0 && chosen.length < members ? [0] : []
  for (const host of [
    ...dead,
    ...hosts.filter((one) => !chosen.includes(one)),
    10 + chosen.length,
  ]) {
    yield* placements(members, all, [...chosen, host])
  }
}

/** Yields each arrangement as it is, with a closing member, and with a name that is used again. */
function* arrangements(size: number, voters: number, learners: number): Generator<Model> {
  const members = recorded(voters, learners)
  for (
    let newcomers = 0;
    members.length + newcomers <= instancesMax && newcomers <= 2;
    newcomers++
  ) {
    for (const hosts of placements(members.length, members.length + newcomers)) {
      const running = hosts.flatMap((host, index) => {
        return host === 0 ? [] : info(index + 1, { address: at(host), size })
      })
      const changed = (incarnation: number, changes: Partial<InstanceInfo>): Model => {
        const all = running.map((one) =>
          one.incarnation === incarnation ? { ...one, ...changes } : one,
        )
        return new Model(size, members, all)
      }
      yield new Model(size, members, running)
      yield changed(1, { isLeaving: true })
      if (hosts[1] && members.length > 1) yield changed(2, { isLeaving: true })
      const dead = members[hosts.indexOf(0)]
      if (newcomers > 0 && dead !== undefined) yield changed(hosts.length, { id: dead.id })
    }
  }
}

function problemOf(model: Model): string | null {
  const broken = model.settle()
  if (broken !== null) return broken
  const staying = model.running.filter(({ isLeaving }) => !isLeaving)
  const outside = staying.find(
    (one) => !model.members.some((m) => m.incarnation === one.incarnation),
  )
  if (outside !== undefined) return `${outside.id} is not added`
  const healthy = model.voters.filter((one) => model.instanceOf(one)?.isLeaving === false)
  if (healthy.length < Math.min(model.size, staying.length)) return 'a learner is not promoted'
  const blocked = blockedSteps(model.input)
  if (staying.length < model.size) return blocked.length > 0 ? null : 'the lack is not logged'
  const isExact = model.members.every((one) => model.instanceOf(one)?.address === one.address)
  if (!isExact || model.members.length > staying.length) return 'the members are not the instances'
  const unready = staying.find((one) => readinessFor(one, model.input).safeIndex === 0)
  return unready ? `${unready.id} is not ready` : (blocked[0] ?? null)
}

test.each([
  [1, 1, 2],
  [1, 3, 0],
  [2, 2, 1],
  [3, 1, 1],
  [3, 2, 1],
  [3, 3, 0],
  [3, 3, 1],
  [3, 5, 0],
  [5, 3, 0],
])('size %i is reached from any arrangement of %i voters and %i learners', (...shape) => {
  let count = 0
  for (const model of arrangements(...shape)) {
    if (!model.hasMajority) continue
    const { running } = model
    const problem = problemOf(model)
    count += 1
    if (problem === null) continue
    const places = running.map(
      (one) => `${one.id}${one.isLeaving ? ' closes' : ''} at ${one.address}`,
    )
    expect.fail(`${problem}; running: ${places.join(', ')}`)
  }
  expect(count).toBeGreaterThan(100)
})

test('a silent voter stays if only a moved member has its address, and the log says why', () => {
  const model = new Model(3, recorded(3), [info(1), info(2, { address: at(3) })])
  expect(nextDecision(model.input)).toBeNull()
  expect(blockedSteps(model.input)).toEqual([
    'cannot record i2 at host3:1: the member i3 has host3:1',
    'cannot replace i3 (i3 is silent for 10 s): there is no learner',
  ])
})

test('an instance with the name of a running member is not added, and the log says why', () => {
  const model = new Model(3, recorded(3), [info(1), info(2), info(3), info(4, { id: 'i2' })])
  expect(nextDecision(model.input)).toBeNull()
  expect(blockedSteps(model.input)).toEqual([
    'cannot add i2 at host4:1: the member i2 has that name',
  ])
})

test('a new instance takes the address of a silent member before replaceAfterMs', () => {
  const running = [info(1), info(2, { address: at(3) }), info(4, { address: at(2) })]
  const model = new Model(3, recorded(3), running)
  model.replaceAfterMs = Infinity
  expect(model.settle()).toBeNull()
  expect(model.voters.map(({ id }) => id)).toEqual(['i1', 'i2', 'i4'])
})

test('the largest size counts, and an instance is ready only for its own size', () => {
  const running = [info(1, { size: 1 }), info(2), info(3)]
  const two = new Model(1, recorded(1), running.slice(0, 2))
  two.settle()
  expect(two.running.map((one) => readinessFor(one, two.input).safeIndex)).toEqual([9, 0])
  const three = new Model(1, recorded(1), running)
  three.settle()
  expect(three.running.map((one) => readinessFor(one, three.input).safeIndex)).toEqual([9, 9, 9])
})

test('a closing voter waits for its removal if the cluster shrinks', () => {
  const closing = info(2, { isLeaving: true, size: 1 })
  const model = new Model(1, recorded(2), [info(1, { size: 1 }), closing])
  expect(readinessFor(closing, model.input).mayLeave).toBe(false)
  model.settle()
  expect(readinessFor(closing, model.input).mayLeave).toBe(true)
})

test('a new leader removes no voter as surplus before all members have reported their size', () => {
  const running = [info(1), info(2, { isLeaving: true }), info(3), info(4, { size: 5 })]
  const { input } = new Model(3, recorded(4), running)
  expect(nextDecision({ ...input, running: running.slice(0, 3) })).toBeNull()
})
