/**
 * Repeats a conditional change of a job until no other change comes first. A slow program would
 * always lose to a fast one, so programs take turns, as they do for the updates of a key.
 */
import type { Deadline } from '../../api/calls/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import { priorityAfterMs, UpdateTurns, yieldMaxMs } from '../keys/index.ts'

const turnsByConnection = new WeakMap<StoreConnection, UpdateTurns>()

/** Resolves with the first result that is not a conflict. `name` identifies the job. */
export async function retryConflicts(
  connection: StoreConnection,
  name: string,
  deadline: Deadline,
  attempt: () => Promise<boolean | 'conflict'>,
): Promise<boolean> {
  const turns = turnsByConnection.get(connection) ?? new UpdateTurns(connection)
  turnsByConnection.set(connection, turns)
  const startedAtMs = connection.runtime.now()
  const yieldsUntilMs = startedAtMs + Math.min(yieldMaxMs, deadline.leftMs / 2)
  const signal = deadline.signal ?? connection.closed
  let turn = null as Promise<boolean> | null
  try {
    for (;;) {
      const mayYield = turn === null && turns.shouldCheckPriority(name)
      // The check runs beside the attempt, so it delays the next change of the job, not this one.
      const [result] = await Promise.all([
        attempt(),
        mayYield && turns.yieldToOthers(name, () => yieldsUntilMs, signal),
      ])
      if (result !== 'conflict') return result
      if (deadline.isOver)
        throw deadline.error('other changes of the job came first (had no effect)')
      if (turn === null && connection.runtime.now() - startedAtMs >= priorityAfterMs) {
        turn = turns.take(name).then((hasTurn) => {
          if (!hasTurn) turn = null
          return hasTurn
        })
      }
    }
  } finally {
    void turn?.then((hasTurn) => hasTurn && turns.end(name))
  }
}
