/**
 * Sends a command that needs an established feature. A leader of release 0.10.0 refuses the first
 * such command as `malformed`, and only then activates the feature. Later leaders refuse none.
 */

import { Deadline, type ProposeSettings } from '../../api/calls/index.ts'
import { KontikiError } from '../../base/errors.ts'
import { missingMembersText } from '../../cluster/host/index.ts'
import { problemOf, type StoreCommand } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { StoreConnection } from './connection.ts'

/** The first pause between attempts. Each next pause is doubled. */
const firstPauseMs = 10
const pauseMsMax = 320

export async function whenActive<Result>(
  connection: StoreConnection,
  command: StoreCommand,
  settings: ProposeSettings,
  send: (settings: ProposeSettings) => Promise<Result>,
): Promise<Result> {
  const deadline = Deadline.start(settings, connection.runtime, connection.timeoutMs)
  // The first attempt keeps the caller's settings, because only equal settings share a batch.
  let left = settings
  for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
    try {
      return await send(left)
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'malformed')) deadline.rethrow(error)
      if (problemOf(command, connection.operationsMax) !== null) throw error
    }
    if (deadline.leftMs <= 2 * pauseMs) throw await notActiveError(connection)
    await deadline.pause(pauseMs)
    left = { ...settings, ...deadline.settings }
  }
}

async function notActiveError(connection: StoreConnection): Promise<KontikiError> {
  const missing = missingMembersText((await connection.leaderStatus()) ?? {})
  const problem = 'the leader runs an earlier release, and has not activated this command'
  const remedy = 'start all members, or upgrade a voter'
  return new KontikiError('NOT_ACTIVE', 'notApplied', `${problem}: ${remedy}${missing}`)
}
