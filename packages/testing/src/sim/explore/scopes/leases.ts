/** Scopes for leases (§6.4.1). Here the clocks run, and timers expire only when they are due. */
import type { Action } from '../actions.ts'
import type { NamedScope } from '../scope.ts'
import {
  between,
  changeTo,
  elect,
  ledByServer1,
  libraryOptions,
  lingering,
  members,
  on,
  refusalsIn,
  step,
  transferTo,
  write,
  writeVia,
} from './vocabulary.ts'

const timeoutMs = libraryOptions.electionTimeoutMinMs as number
const leaseRead: Action = { kind: 'read', readId: 1, consistency: 'lease' }

const timeoutPasses = step('1', { kind: 'elapse', ms: timeoutMs })

const pause: Action = { kind: 'elapse', ms: timeoutMs, paused: '1' }

/** The worst case for a lease: the clock of its holder is as slow as the options allow. */
const halfTimeoutPasses = on('1', { kind: 'elapse', ms: timeoutMs / 2, slow: '1' })

/** Server 1 has a fresh lease. All rules that start elections early are turned on. */
const withLease = {
  ...ledByServer1,
  options: { ...libraryOptions, leaseClockDriftMax: 0.25, campaignsEarly: true },
  preparation: [timeoutPasses, elect('1', '123')],
}

/** Only server 2 has renewed the lease. The election timer of server 3 has expired. */
const withRival = {
  ...withLease,
  preparation: [...withLease.preparation, timeoutPasses, step('1', 'heartbeat', '12')],
  loses: between('1', '3'),
}

export const leaseScopes: readonly NamedScope[] = [
  {
    ...withLease,
    name: 'lease-expiry',
    summary: 'a lease is renewed by a delayed answer, and expires before the next election',
    // Without leases, these two pauses would lengthen the timeouts of server 1.
    preparation: [step('1', pause), timeoutPasses, step('1', pause), elect('1', '123')],
    events: [
      [halfTimeoutPasses, on('1', 'heartbeat'), halfTimeoutPasses, halfTimeoutPasses],
      [on('3', 'timeout')],
      [on('1', leaseRead)],
    ],
    loses: between('1', '3'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-slow-link',
    summary: 'an answer is delayed behind a large entry, which counts as contact',
    options: { ...withLease.options, sizeOfEntry: () => 4096 },
    events: [
      [on('1', write('a')), halfTimeoutPasses, halfTimeoutPasses, on('2', 'timeout')],
      [on('1', leaseRead)],
    ],
    loses: between('1', '3'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-arriving',
    summary: 'a large entry is still arriving, which counts as contact but renews no lease',
    options: { ...withLease.options, sizeOfEntry: () => 4096 },
    preparation: [...withLease.preparation, step('1', write('a'))],
    events: [
      [halfTimeoutPasses, halfTimeoutPasses, on('2', 'timeout')],
      [on('1', { kind: 'arriving', peer: '2' }), on('1', leaseRead)],
      [on('2', { kind: 'arriving', peer: '1' })],
    ],
    loses: between('1', '23'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-joint',
    summary: 'only the new voters and a learner renew the lease of a joint configuration',
    configuration: members('123', '45'),
    preparation: [timeoutPasses, elect('1', '12345'), step('1', changeTo('14', '5'), '145')],
    events: [
      [halfTimeoutPasses, on('1', 'heartbeat'), halfTimeoutPasses, on('2', 'timeout')],
      [on('1', leaseRead)],
    ],
    loses: between('145', '23'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withRival,
    name: 'lease-restart',
    summary: 'the follower that protects a lease restarts, or loses its connection',
    events: [
      [halfTimeoutPasses, halfTimeoutPasses],
      [on('2', 'restart')],
      [on('2', { kind: 'disconnect', from: '1' })],
      [on('23', 'timeout')],
      [on('1', leaseRead)],
    ],
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-late-vote',
    summary: 'a candidate has its pre-votes, but the lease is renewed before the vote',
    preparation: [...withLease.preparation, timeoutPasses],
    events: [[on('3', 'timeout')], [on('1', 'heartbeat')], [on('1', leaseRead)]],
    loses: between('1', '3'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-two-candidates',
    summary: 'the follower that renews a lease has campaigned, and learns of a later term',
    preparation: [...withLease.preparation, timeoutPasses],
    events: [
      [on('3', 'timeout')],
      [on('2', 'timeout')],
      [on('1', 'heartbeat'), on('1', leaseRead)],
    ],
    loses: between('1', '3'),
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-pause',
    summary: 'the leader is paused, together with its clock',
    events: [[on('1', pause), on('3', 'timeout')], [on('1', leaseRead)]],
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-transfer',
    summary: 'a transfer that succeeds although the leader has given it up',
    events: [
      [on('1', transferTo('3')), on('1', { kind: 'disconnect', from: '3' })],
      [on('13', leaseRead)],
    ],
    reaches: ['read', 'election', 'commit'],
  },
  {
    ...withLease,
    name: 'lease-late-transfer',
    summary: 'the TimeoutNow of an earlier term arrives while a new lease runs',
    termMax: 3,
    preparation: [
      ...withLease.preparation,
      lingering(step('1', transferTo('3'))),
      step('1', 'restart'),
      ...withLease.preparation,
    ],
    events: [[on('1', leaseRead)], [on('3', 'restart')]],
    reaches: ['read'],
  },
  {
    ...withLease,
    name: 'lease-offer',
    summary: 'a lease read on the old leader or the new one, after an offer',
    slowDisks: ['3'],
    events: [
      [on('1', writeVia('2', 'a')), on('1', { kind: 'elapse', ms: timeoutMs }), on('3', 'timeout')],
      [on('13', leaseRead)],
    ],
    loses: ({ to }) => to === '1',
    reaches: ['read', 'election', 'commit by a follower'],
  },
  {
    ...withLease,
    name: 'lease-offer-election',
    summary: 'an offer, a restart and an election around the end of a lease, with all links intact',
    isLarge: true,
    events: [
      [on('1', writeVia('2', 'a'))],
      [halfTimeoutPasses, halfTimeoutPasses],
      [on('2', 'restart')],
      [on('3', 'timeout')],
      [on('13', leaseRead)],
    ],
    loses: refusalsIn(1),
    reaches: ['read', 'election', 'commit by a follower'],
  },
  {
    ...withLease,
    name: 'lease-sole-voter',
    summary: 'the leader gives the only vote to another server, which restarts',
    configuration: members('12'),
    events: [
      [on('1', changeTo('2')), on('2', 'restart'), on('2', 'timeout')],
      [halfTimeoutPasses, halfTimeoutPasses],
      [on('1', leaseRead)],
    ],
    loses: refusalsIn(1),
    reaches: ['read', 'election', 'commit of a configuration'],
  },
]
