/** When an instance without a cluster bootstraps one, joins one, or waits. */
import { expect, test } from 'vitest'
import {
  type BootstrapInput,
  nextBootstrapStep,
  type ProbeResult,
} from '../../src/cluster/discovery/bootstrap.ts'
import type { InstanceInfo } from '../../src/cluster/discovery/messages.ts'
import { info, seen, silent } from './instance-info.ts'

const restored = { backup: 'one', hasMetCluster: true }
const member = { clusterId: 'first', hasMetCluster: true }

/** Returns the entry of instance 2, which sees 3 and 4, and these further addresses. */
function stepWith(further: ProbeResult[], changes: Partial<BootstrapInput> = {}) {
  const probes = [seen(info(4)), seen(info(3)), ...further]
  const usual = { own: info(2), size: 3, uptimeMs: 2000, lookUpProblem: null }
  return nextBootstrapStep({ ...usual, probes, ...changes })
}

test('the lowest instance bootstraps with the next ones, beside an address that refuses', () => {
  expect(stepWith([seen(info(5)), { ...silent, refusedMs: 5000 }])).toMatchObject({
    kind: 'bootstrap',
    founders: [{ id: 'i2' }, { id: 'i3' }, { id: 'i4' }],
  })
})

test.each<[string, ProbeResult[], Partial<BootstrapInput>?]>([
  ['i1 will bootstrap one', [seen(info(1))]],
  ['other:1 may belong to one', [silent]],
  ['other:1 may belong to one', [{ ...silent, refusedMs: 4000 }]],
  ['a cluster exists', [seen(info(5, member))]],
  ['a cluster exists', [], { own: info(2, { hasMetCluster: true }) }],
  ['i5 will bootstrap one from its backup', [seen(info(5, restored))]],
  ['i5 will bootstrap one', [seen(info(5, restored))], { own: info(2, { backup: 'one' }) }],
  ['from another backup', [seen(info(1, restored))], { own: info(2, { backup: 'two' }) }],
  ['but a cluster exists', [seen(info(5, member))], { own: info(2, { backup: 'one' }) }],
  ['but a cluster exists', [seen(info(5, member))], { own: info(2, restored), idPrefix: 'x' }],
  ['no leader of it', [seen(info(5, member))], { own: info(2, { backup: 'one' }), idPrefix: 'f' }],
  ['but a cluster exists', [], { own: info(2, restored) }],
  ['other:1 may belong to one', [silent], { own: info(2, { backup: 'one' }) }],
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

test('it joins through a leader, and as an initial member only with its own directory', () => {
  const through = (founders: InstanceInfo[]) => [
    seen(info(1, { ...member, isLeader: true, founders })),
  ]
  const founders = [info(1), info(2)]
  expect(stepWith(through(founders))).toMatchObject({ record: { clusterId: 'first', founders } })
  const others = [info(1), info(7, { id: 'i2' })]
  expect(stepWith(through(others))).toMatchObject({ kind: 'join', record: { founders: null } })
})

const shop = { dnsName: 'shop.test' }
const leaderOf = (clusterId: string, names: Partial<InstanceInfo>, incarnation = 5) => {
  return seen(info(incarnation, { ...member, clusterId, isLeader: true, ...names }))
}

test.each<[Partial<InstanceInfo>, Partial<InstanceInfo>, string]>([
  [shop, shop, 'join'],
  [shop, {}, 'join'],
  [{}, shop, 'join'],
  [shop, { dnsName: 'preview.test' }, 'wait'],
  [{ clusterName: 'shop.test', dnsName: 'store.test' }, shop, 'join'],
  [{ ...shop, clusterName: 'one' }, shop, 'join'],
  [{ ...shop, clusterName: 'one' }, { ...shop, clusterName: 'two' }, 'wait'],
])('with the names %j, beside a leader with %j: %s', (ours, theirs, kind) => {
  expect(stepWith([leaderOf('first', theirs)], { own: info(2, ours) }).kind).toBe(kind)
})

test('a cluster of another name prevents the bootstrap only while the look-up lists it', () => {
  const preview = leaderOf('other', { dnsName: 'preview.test' })
  const own = info(2, shop)
  expect(stepWith([preview], { own })).toEqual({
    kind: 'wait',
    why: expect.stringContaining('set clusterName to preview.test'),
  })
  expect(stepWith([{ ...preview, isListed: false }], { own }).kind).toBe('bootstrap')
})

test('one member with the new name is enough to join a cluster that is being renamed', () => {
  const renamed = seen(info(6, { ...member, ...shop }))
  const step = stepWith([leaderOf('first', { dnsName: 'old.test' }), renamed], {
    own: info(2, shop),
  })
  expect(step).toMatchObject({ kind: 'join', record: { clusterId: 'first' } })
})

test('a leader with the own name is preferred to one without a name', () => {
  const step = stepWith([leaderOf('other', {}), leaderOf('first', shop, 6)], { own: info(2, shop) })
  expect(step).toMatchObject({ kind: 'join', record: { clusterId: 'first' } })
})
