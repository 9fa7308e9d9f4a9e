/** Which failures of a replica begin a repair. All others stop the server. */
import { expect, test } from 'vitest'
import type { MemberParts } from '../../src/cluster/member/parts.ts'
import { Repairs } from '../../src/cluster/member/repairs.ts'
import type { Replica } from '../../src/consensus/replica/index.ts'
import { lostFiles, UnusableFiles } from '../../src/consensus/state-machine/index.ts'
import { StorageError } from '../../src/consensus/storage/index.ts'
import { Bench } from '../raft/harness.ts'

const segment = 'segment-0000000001.log'
const superseded = new UnusableFiles('supersededState', lostFiles('are in the way'))
const usual = {
  error: new StorageError('CORRUPT', 'a frame is damaged', segment) as Error,
  ...{ voters: 3, rebuild: true, hasDirectory: true, hasReplica: true, isClosed: false },
}

test.each<[string, Partial<typeof usual>, boolean]>([
  ['a damaged log', {}, true],
  ['a failed write', { error: new StorageError('IO', 'cannot write', segment) }, false],
  ['an error of the program', { error: new TypeError('not a function') }, false],
  ['the only voter', { voters: 1 }, false],
  ['rebuild: false', { rebuild: false }, false],
  ['a storage in memory', { hasDirectory: false }, false],
  ['files that a snapshot replaces', { error: superseded, voters: 1 }, true],
  ['a server that waits for its cluster', { error: superseded, hasReplica: false }, false],
  ['a closed server', { isClosed: true }, false],
])('%s', (_, facts, isRepaired) => {
  const { error, voters, rebuild, hasDirectory, hasReplica, isClosed } = { ...usual, ...facts }
  const nothing = (): void => {}
  const data = hasDirectory ? { directory: { recordProgress: nothing }, machineFiles: {} } : {}
  const parts = { plan: { id: 's1', rebuild }, data, clock: { now: () => 0 } }
  const replica = { state: new Bench({ voters }).state } as Replica
  const repairs = new Repairs(parts as unknown as MemberParts, {
    replica: () => (hasReplica ? replica : null),
    ...{ send: nothing, checked: nothing, withdraw: nothing, restart: nothing, rejoin: nothing },
  })
  if (isClosed) repairs.close()
  expect(repairs.repairFor(error) !== null).toBe(isRepaired)
})
