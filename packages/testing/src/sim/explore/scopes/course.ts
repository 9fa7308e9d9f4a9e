/** Scopes with peers that speak only the course's protocol, whose answers have no request id. */
import type { NamedScope } from '../scope.ts'
import {
  between,
  courseOptions,
  elect,
  figure37,
  ledByServer1,
  lingering,
  on,
  oneEntryPerMessage,
  read,
  step,
  write,
} from './vocabulary.ts'

const withCoursePeers = { ...ledByServer1, options: courseOptions, coursePeers: ['2', '3'] }

export const courseScopes: readonly NamedScope[] = [
  {
    ...withCoursePeers,
    name: 'course-answers',
    summary: 'two writes and two heartbeats; answers without ids are lost and reordered',
    termMax: 1,
    options: oneEntryPerMessage,
    events: [
      [on('1', write('a')), on('1', write('b'))],
      [on('1', 'heartbeat'), on('1', 'heartbeat')],
    ],
    loses: between('1', '3'),
    reaches: ['commit'],
  },
  {
    ...withCoursePeers,
    name: 'course-election',
    summary: 'a write, a read and an election beside a peer without request ids',
    coursePeers: ['3'],
    events: [
      [on('1', write('a'))],
      [on('1', read(1))],
      [on('1', 'heartbeat')],
      [on('2', 'timeout')],
    ],
    loses: between('1', '2'),
    reaches: ['election', 'commit', 'read'],
  },
  {
    ...withCoursePeers,
    name: 'course-figure-3-7',
    summary: 'Figure 3.7, with refusals that contain no hint',
    options: oneEntryPerMessage,
    coursePeers: ['2'],
    termMax: 3,
    preparation: figure37,
    events: [[on('1', 'heartbeat')]],
    loses: between('1', '3'),
    reaches: ['commit'],
  },
  {
    ...withCoursePeers,
    name: 'course-repeated-answers',
    summary: 'a known limit: a repeated answer without an id counts for the next request',
    repeatsCourseAnswers: true,
    events: [[on('1', write('a')), on('1', write('b'))]],
    reaches: [],
    breaks: 'Committed entries are on a majority',
  },
  {
    ...withCoursePeers,
    name: 'course-late-refusal',
    summary: 'a read on a leader that was elected again, and a refusal from its earlier term',
    coursePeers: ['2'],
    termMax: 3,
    preparation: [
      elect('1', '123'),
      lingering(step('1', 'heartbeat')),
      step('1', 'restart'),
      elect('1', '123'),
    ],
    events: [
      [on('3', 'timeout')],
      [on('1', read(1))],
      [on('1', 'heartbeat'), on('1', 'heartbeat')],
    ],
    loses: between('1', '3'),
    reaches: ['election', 'read'],
  },
  {
    ...withCoursePeers,
    name: 'course-new-leader',
    summary: 'a new leader does not know yet that its peers echo no request ids',
    events: [[on('1', 'restart'), on('1', 'timeout'), on('1', 'heartbeat'), on('1', write('a'))]],
    reaches: ['election', 'commit'],
  },
]
