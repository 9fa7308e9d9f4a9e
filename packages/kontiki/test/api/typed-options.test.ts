/** Settings of a server that are given as text, or under a former name. */

import { homedir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { serverPlan } from '../../src/api/open-server/options.ts'
import { parseSettings } from '../../src/api/settings/index.ts'
import { connectStore, openClient } from '../../src/index.ts'

const stateMachine = { apply() {}, query() {}, snapshot() {}, restore() {} }

function planOf(settings: object) {
  const usual = { id: 'a', servers: 'a=127.0.0.1:1', dataDir: 'data', stateMachine }
  return serverPlan(parseSettings('openServer', { ...usual, ...settings } as never))
}

test('switches, times, sizes and paths may be text', () => {
  expect(
    planOf({
      bootstrap: 'true',
      join: 'False',
      dataDir: '~/data',
      segmentBytes: '1MiB',
      timeoutMs: '250',
      raft: { electionTimeoutMaxMs: '1 s', preVote: 'no' },
    }),
  ).toMatchObject({
    start: 'bootstrap',
    dataDir: join(homedir(), 'data'),
    segmentBytes: 2 ** 20,
    client: { timeoutMs: 250 },
    raft: { electionTimeoutMaxMs: 1000, preVote: false },
  })
})

test('numbers and switches of all groups may be text', () => {
  const raft = { leaseClockDriftMax: '0.01', preVote: 'yes' }
  const groups = { raft, service: { followerReads: 'false' }, connections: { clientsMax: '100' } }
  expect(planOf(groups)).toMatchObject({
    raft: { leaseClockDriftMax: 0.01 },
    service: { followerReads: false },
    connections: { clientsMax: 100 },
  })
  expect(() => planOf({ connections: { clientsMax: '2.000' } })).toThrow("it is '2.000'")
})

test('the settings of clients may be text, and those of a call are quoted', async () => {
  const servers = '127.0.0.1:1'
  await openClient({ servers, session: 'false', limits: { inFlightMax: '5' } } as never).close()
  const store = connectStore({ servers, timeoutMs: '20 ms' } as never)
  await expect(store.get('k')).rejects.toThrow(/\b20 ms/)
  await expect(store.get('k', { timeoutMs: '5' as never })).rejects.toThrow("it is '5'")
  await store.close()
})

test('a path may begin with $HOME, but not with something else that a shell replaces', () => {
  for (const start of ['$HOME', `\${HOME}`]) {
    expect(planOf({ dataDir: `${start}/data` }).dataDir).toBe(join(homedir(), 'data'))
  }
  for (const start of ['$DATA', '~root']) {
    expect(() => planOf({ dataDir: `${start}/data` })).toThrow(`begins with ${start}, which is not`)
  }
})

test('addresses may be URLs', () => {
  const forms = ['a=http://h:1/, b=h:2', { a: 'http://h:1', b: ' h:2' }, ['a=tcp://h:1', 'b=h:2']]
  for (const servers of forms) {
    expect(Object.fromEntries(planOf({ servers, insecure: true }).servers)).toEqual({
      a: 'h:1',
      b: 'h:2',
    })
  }
  expect(planOf({ listen: 'http://[::1]:3' }).listen).toEqual({ host: '::1', port: 3 })
})

test('text that has no value is refused with its option', () => {
  expect(() => planOf({ join: 'maybe' })).toThrow("join must be true or false; it is 'maybe'")
  expect(() => planOf({ timeoutMs: '1,5s' })).toThrow(/^timeoutMs must be .*; it is '1,5s'$/)
  expect(() => planOf({ reserveBytes: 'big' })).toThrow(/^reserveBytes must be .* a size such as/)
})
