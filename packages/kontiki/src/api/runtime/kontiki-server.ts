/** The interface of a running server, whether it runs in this process or in another. */

import type { ServerEvents } from '../../cluster/host/index.ts'
import type { ServerId } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { Listener, ProposeSettings, QuerySettings } from '../calls/index.ts'
import type { ReadySettings } from './readiness.ts'

/** A running server, returned by `openServer`. */
export interface KontikiServer<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> {
  /** The name of this server. */
  readonly id: ServerId
  /** The address `host:port` at which the other servers and clients reach this server. */
  readonly address: string
  /**
   * Replicates a command and applies it exactly once. Works on every server, not only on the
   * leader. Resolves with the state machine's result.
   */
  propose(command: Command, settings?: ProposeSettings): Promise<Result>
  /** Reads from the state machine. Linearizable by default. */
  query(query: Query, settings?: QuerySettings): Promise<Answer>
  /**
   * Resolves when the cluster executes commands, which needs a majority of its servers. Waits
   * without limit by default. Operations also wait by themselves, up to their timeout.
   *
   * With `discover`, it also waits until it is safe to stop the next instance: this one has caught
   * up, and the cluster would survive the loss of any member. `missingVoterMs` limits the wait for
   * a voter that is down.
   *
   * Rejects with `MIGRATION_FAILED` if a migration of `defineMachine` fails on the current state.
   */
  ready(settings?: ReadySettings): Promise<void>
  /** Returns the state of this server: role, term, log positions, and more. */
  status(): ServerStatus
  /** Adds a listener for an event. Throws an {@link OptionError} if it is not a function. */
  on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void
  /** Removes a listener. */
  off<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void
  /**
   * Stops the server, and releases its port and its data directory. Operations in progress fail. A
   * leader transfers its leadership first, which takes at most one election timeout. With
   * `discover`, a voter waits for a learner to take its vote, at most for `handOverTimeoutMs`.
   */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}
