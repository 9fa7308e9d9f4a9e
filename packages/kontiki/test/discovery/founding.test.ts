/** When an instance without a cluster founds one, joins one, or waits. */
import { expect, test } from 'vitest'
import {
  type FoundingInput,
  nextFoundingStep,
  type ProbeResult,
} from '../../src/discovery/founding.ts'
import type { InstanceInfo } from '../../src/discovery/messages.ts'
import { info, seen, silent } from './instance-info.ts'

const member = { clusterId: 'first', hasMetCluster: true }

/** Returns the entry of instance 2, which sees 3 and 4, and these further addresses. */
function stepWith(further: ProbeResult[], changes: Partial<FoundingInput> = {}) {
  const probes = [seen(info(4)), seen(info(3)), ...further]
  const usual = { own: info(2), size: 3, uptimeMs: 2000, lookUpProblem: null }
  return nextFoundingStep({ ...usual, probes, ...changes })
}

test('the lowest instance founds with the next ones, beside an address that refuses', () => {
  expect(stepWith([seen(info(5)), { ...silent, refusedMs: 5000 }])).toMatchObject({
    kind: 'found',
    founders: [{ id: 'i2' }, { id: 'i3' }, { id: 'i4' }],
  })
})

test.each<[string, ProbeResult[], Partial<FoundingInput>?]>([
  ['i1 will found one', [seen(info(1))]],
  ['other:1 may belong to one', [silent]],
  ['other:1 may belong to one', [{ ...silent, refusedMs: 4000 }]],
  ['a cluster exists', [seen(info(5, member))]],
  ['a cluster exists', [], { own: info(2, { hasMetCluster: true }) }],
  ['3 of 5 instances', [], { size: 5 }],
  ['3 of 4 instances', [seen(info(5, { isLeaving: true }))], { size: 4 }],
  ['it has just started', [], { uptimeMs: 1000 }],
  ['SERVFAIL', [], { lookUpProblem: 'SERVFAIL' }],
  ['two instances are named i3', [seen(info(5, { id: 'i3' }))]],
  ['i5 does not answer at its own address', [{ ...seen(info(5)), address: 'proxy:1' }]],
  [
    'lead different clusters',
    [5, 6].map((n) => seen(info(n, { ...member, clusterId: `c${n}`, isLeader: true }))),
  ],
])('it waits: %s', (why, further, changes) => {
  expect(stepWith(further, changes)).toEqual({ kind: 'wait', why: expect.stringContaining(why) })
})

test('it joins through a leader, and as a founder only with its own directory', () => {
  const through = (founders: InstanceInfo[]) => [
    seen(info(1, { ...member, isLeader: true, founders })),
  ]
  const founders = [info(1), info(2)]
  expect(stepWith(through(founders))).toMatchObject({ record: { clusterId: 'first', founders } })
  const others = [info(1), info(7, { id: 'i2' })]
  expect(stepWith(through(others))).toMatchObject({ kind: 'join', record: { founders: null } })
})
