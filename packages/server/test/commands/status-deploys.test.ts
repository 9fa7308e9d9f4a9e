/** What operators see of a deploy and of a restore. */

import { whyUnhealthy } from 'kontiki/internal/api/runtime/index.js'
import type { PeerStatus } from 'kontiki/internal/consensus/replica/index.js'
import { expect, test } from 'vitest'
import { noPaint } from '../../src/cli/output.ts'
import { statusLines } from '../../src/commands/status.ts'
import { Plots } from '../../src/console/past.ts'
import { viewOf } from '../../src/diagnosis/cluster-view.ts'
import { answering, leads, status } from '../statuses.ts'

test('the status names failing migrations, and what would forbid a rollback', () => {
  const active = { version: 1, names: ['commands.add'] }
  const known = { version: 2, names: ['commands.add', 'commands.reset', 'queries.count'] }
  const failedMigrations = [{ machine: '', problem: 'migrate[2] threw' }]
  const view = viewOf([
    answering(leads('a', { features: { known: active, active } })),
    answering(status('b', { features: { known, active, failedMigrations } })),
  ])
  expect(statusLines(view, noPaint).slice(-2)).toEqual([
    'b: migrate[2] threw',
    'a rollback is possible until the cluster activates version 2, commands.reset',
  ])
})

test('the status names the new features that have not been used', () => {
  const active = { version: 1, names: ['commands.add', 'commands.reset'] }
  const features = { known: active, active, unused: ['commands.reset'] }
  expect(statusLines(viewOf([answering(leads('a', { features }))]), noPaint).at(-1)).toBe(
    'a rollback is possible until the first use of commands.reset',
  )
})

test('a follower with a database is unhealthy while its disk is full or hangs', () => {
  const why = (disk: 'well' | 'full' | 'silent', onDisk = true) => {
    return whyUnhealthy(status('b', { disk, machine: { onDisk }, leaderContactMs: 1 }))
  }
  expect([why('well'), why('full', false)]).toEqual([null, null])
  expect(`${why('full')} ${why('silent')}`).toMatch(/disk is full .*disk hangs/)
})

test('a leader is unhealthy while the disks accept no writes', () => {
  const peer = (id: string, diskIsFull: boolean) => ({ id, diskIsFull }) as PeerStatus
  const why = (disk: 'well' | 'full' | 'silent', ...peers: PeerStatus[]) => {
    return whyUnhealthy({ ...leads('a'), disk, peers, voters: ['a', ...peers.map(({ id }) => id)] })
  }
  expect(why('well')).toBeNull()
  expect(why('silent', peer('b', true), peer('c', false))).toBeNull()
  expect(why('full')).toBe('the disk of server a, the leader, is full')
  expect(why('silent')).toBe('the disk of server a hangs')
  expect(why('well', peer('b', true), peer('c', true))).toBe('the disks of b, c are full')
})

test('the full disks of learners leave the leader healthy', () => {
  const peers = [...'bcde'].map((id) => ({ id, diskIsFull: id !== 'b' }) as PeerStatus)
  expect(whyUnhealthy({ ...leads('a'), disk: 'well', peers, voters: ['a', 'b', 'c'] })).toBeNull()
})

test('a pause of a follower excuses only a silence of that length', () => {
  const eventLoop = { longestDelayMs: 9000, pauses: 1, recentPauseMs: 9000 }
  const paused = { eventLoop, disk: 'silent', machine: { onDisk: true } } as const
  expect(whyUnhealthy(status('b', { ...paused, leaderContactMs: 9100 }))).toBeNull()
  expect(whyUnhealthy(status('b', { ...paused, leaderContactMs: 20_000 }))).toContain('no leader')
})

test('the jump of the revision after a restore is not plotted as writes', () => {
  const plots = new Plots()
  for (const [at, revision] of [1, 1.8e15, 1.8e15 + 10].entries()) {
    plots.add(
      2000 * at,
      viewOf([answering(leads('a', { machine: { quotaBytes: 1, revision } }))]),
      1,
    )
  }
  expect(plots.points.map(({ writesPerSecond }) => writesPerSecond)).toEqual([null, 5])
})
