/** Scopes for elections (§3.4), votes that must be durable (§3.8), and transfers (§3.10). */
import type { NamedScope } from '../scope.ts'
import {
  courseOptions,
  elect,
  electWithoutEntries,
  ledByServer1,
  members,
  on,
  refusalsIn,
  step,
  transferTo,
  write,
  writeVia,
} from './vocabulary.ts'

const newCluster = { ...ledByServer1, preparation: [], termMax: 1 }

/** Restricts a scope to its elections. */
const withoutReplication: Pick<NamedScope, 'loses'> = {
  loses: ({ kind }) => kind === 'appendEntriesRequest',
}

export const electionScopes: readonly NamedScope[] = [
  {
    ...newCluster,
    name: 'votes-restart',
    summary: 'two candidates, slow disks and a restart',
    slowDisks: ['1', '3'],
    events: [[on('1', 'timeout')], [on('2', 'timeout')], [on('13', 'restart')]],
    reaches: ['election', 'commit'],
  },
  {
    ...newCluster,
    ...withoutReplication,
    name: 'votes-late',
    summary: 'votes that arrive after the next timeout, or in the next term',
    termMax: 2,
    keepsObsoletePackets: true,
    events: [[on('1', 'timeout'), on('1', 'timeout')], [on('2', 'timeout')]],
    reaches: ['election'],
  },
  {
    ...newCluster,
    ...withoutReplication,
    name: 'votes-four-voters',
    summary: 'two candidates among four voters and a learner, without pre-votes',
    configuration: members('1234', '5'),
    options: courseOptions,
    termMax: 2,
    events: [[on('1', 'timeout'), on('1', 'timeout'), on('1', 'stepDown')], [on('25', 'timeout')]],
    reaches: ['election'],
  },
  {
    ...newCluster,
    name: 'votes-sole-voter',
    summary: 'one voter with a slow disk, and its learner',
    configuration: members('1', '2'),
    options: courseOptions,
    termMax: 2,
    slowDisks: ['1'],
    events: [
      [on('1', 'timeout'), on('1', write('a'))],
      [on('1', 'restart')],
      [on('12', 'timeout')],
    ],
    reaches: ['election', 'commit'],
  },
  {
    ...ledByServer1,
    name: 'votes-unequal-logs',
    summary: 'an election among a longer log, a later log and a shorter log',
    options: courseOptions,
    termMax: 3,
    slowDisks: ['1', '2'],
    preparation: [
      elect('1', '123'),
      step('1', write('a')),
      step('1', write('b')),
      electWithoutEntries('3', '123'),
      step('3', 'restart'),
    ],
    events: [[on('123', 'timeout')], [on('123', 'timeout')]],
    reaches: ['election', 'truncation', 'commit'],
  },
  {
    ...ledByServer1,
    name: 'transfer',
    summary: 'an offer, a leadership transfer and a restart',
    slowDisks: ['3'],
    events: [[on('1', writeVia('2', 'a'))], [on('1', transferTo('3'))], [on('13', 'restart')]],
    loses: refusalsIn(1),
    reaches: ['election', 'commit by a follower'],
  },
  {
    ...ledByServer1,
    name: 'votes-transfer-rival',
    summary: 'a leadership transfer competes with an election, during an offer and a restart',
    isLarge: true,
    slowDisks: ['2', '3'],
    events: [
      [on('1', writeVia('2', 'a'))],
      [on('1', transferTo('3'))],
      [on('2', 'timeout')],
      [on('123', 'restart')],
    ],
    loses: refusalsIn(1),
    reaches: ['election', 'commit by a follower'],
  },
]
