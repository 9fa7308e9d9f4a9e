/** The search for changes of the users in the unapplied part of a log. */
import { expect, test } from 'vitest'
import { entry } from '../../src/consensus/raft/index.ts'
import { Log } from '../../src/consensus/raft/log.ts'
import { PendingUserChanges } from '../../src/store/access/pending-users.ts'
import { encodeStoreRequest } from '../../src/store/machine/index.ts'

const change = encodeStoreRequest({ kind: 'access', change: { action: 'disable' } })
const other = encodeStoreRequest({ kind: 'compact', revision: 1 })

const logOf = (...commands: Uint8Array[]) =>
  new Log(commands.map((command, at) => entry(at + 1, 1, 'command', command)))

test('a change counts only between the last applied entry and the given end', () => {
  const log = logOf(other, change, other)
  const pending = new PendingUserChanges()
  expect(pending.existIn(log, 0, 1)).toBe(false)
  expect(pending.existIn(log, 0, 3)).toBe(true)
  expect(pending.existIn(log, 2, 3)).toBe(false)
})

test('a change is found if it replaces entries that were searched before', () => {
  const log = logOf(other, other, other)
  const pending = new PendingUserChanges()
  expect(pending.existIn(log, 0, 3)).toBe(false)
  log.truncateSuffix(2)
  log.append(entry(2, 2, 'command', change))
  expect(pending.existIn(log, 0, 2)).toBe(true)
  expect(pending.existIn(logOf(change), 0, 1)).toBe(true)
})
