/**
 * Finds the next commands that will certainly be executed, so that a machine on disk can execute
 * them together. It mirrors the checks of `SessionMachine`, and stops at the first doubt. Stopping
 * early only makes a batch shorter.
 */
import type { Entry, LogIndex, Milliseconds } from '../raft/index.ts'
import { type ClientId, decodeSessionCommand } from './session-encoding.ts'
import { type SessionRules, type SessionTable, sequenceWindowMax } from './session-machine.ts'

/** `entries` begins with the command that is being executed, at the cluster's time `nowMs`. */
export function* certainCommands(
  entries: readonly Entry[],
  sessions: SessionTable,
  rules: SessionRules,
  nowMs: Milliseconds,
): Generator<readonly [LogIndex, Uint8Array]> {
  /** The number of each session's requests so far, and the last one. */
  const earlier = new Map<ClientId, { readonly count: number; readonly highest: number }>()
  let timeMs = nowMs
  for (const entry of entries) {
    if (entry.kind === 'command') {
      yield [entry.index, entry.command]
      continue
    }
    const request = entry.kind === 'session' ? decodeSessionCommand(entry.command) : null
    if (request?.kind !== 'request') return
    const { clientId, sequenceNum, lowestUnanswered } = request
    const session = sessions.get(clientId)
    const { count, highest } = earlier.get(clientId) ?? { count: 0, highest: 0 }
    timeMs = Math.max(timeMs, request.timeMs)
    const isCertain =
      session !== undefined &&
      session.lastActiveMs >= timeMs - rules.sessionTimeoutMs &&
      lowestUnanswered >= 1 &&
      sequenceNum >= Math.max(lowestUnanswered, session.lowestUnanswered, highest + 1) &&
      sequenceNum - session.lowestUnanswered <= sequenceWindowMax &&
      session.response(sequenceNum) === null &&
      session.responseCount + count < rules.responsesMax
    if (!isCertain && entry !== entries[0]) return
    earlier.set(clientId, { count: count + 1, highest: sequenceNum })
    yield [entry.index, request.command]
  }
}
