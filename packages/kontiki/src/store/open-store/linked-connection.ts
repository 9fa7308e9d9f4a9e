/**
 * The connection to a member that runs in a thread, in another process, or for another `openStore`
 * call. The program is a client of that member: it encodes the values, and renews its own leases.
 */

import { onAbort } from '../../api/calls/index.ts'
import { warnOnce } from '../../api/settings/index.ts'
import { MemberThread, type RemoteServer } from '../../api/sharing/index.ts'
import { OptionError } from '../../base/options.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'
import { isTooLarge, type StoreRuntime } from '../connection/index.ts'
import type { ChangesRequest, ListedResult } from '../machine/index.ts'
import { resultOf } from '../protocol/index.ts'
import { RemoteConnection, withMemberRights } from './connect-store.ts'
import { callsOf, type StoreCall } from './member-calls.ts'
import type { RunningStore } from './open-store.ts'

/** A member that this process has started. */
export type InProcessMember = RunningStore | { readonly server: MemberThread<StoreCall> }

export class LinkedConnection extends RemoteConnection {
  readonly name: string
  readonly server: RemoteServer<Uint8Array, InProcessMember>

  constructor(server: RemoteServer<Uint8Array, InProcessMember>, runtime?: StoreRuntime) {
    super(withMemberRights(server), runtime)
    this.name = server.own === null ? `${server.id}:${process.pid}` : server.id
    this.server = server
    server.on('closed', () => this.ended(`server ${server.id} was closed`))
  }

  /**
   * A watch must report every write that is made after this call. If the member does not have the
   * current revision yet, both threads query it, and the watch starts at the lower result.
   */
  override nextRevision(signal?: AbortSignal): number | Promise<number> {
    const thread = this.#thread
    if (thread === null) return super.nextRevision(signal)
    const known = thread.callNow<number>('knownNextRevision', this.seenRevision)
    if (known !== null) return known
    const ofMember = this.until(signal, (ended) => thread.call<number>('nextRevision', ended))
    const both = Promise.all([ofMember, super.nextRevision(signal)])
    const beginning = both.then((revisions) => Math.min(...revisions))
    // The caller may never iterate over the watch, so the rejection must be handled here.
    beginning.catch(() => {})
    return beginning
  }

  /** Loads a module into the member. If another process runs the member, waits to take it over. */
  async extend(moduleUrl: string, settings: unknown): Promise<unknown> {
    if (this.server.sharesInProcess) {
      throw new OptionError('store', 'must be the result of the first openStore of this process')
    }
    if (this.server.own === null) {
      const text = 'another process runs the member; the console starts if this one takes over'
      warnOnce('KONTIKI_CONSOLE_WAITS', `${text}, so do not await serveConsole in workers`)
    }
    await new Promise((resolve, reject) => {
      onAbort(this.closed, () => reject(this.closed.reason))
      this.server.whenOwn(resolve)
    })
    return this.#call('extend', undefined, moduleUrl, settings)
  }

  override soon(send: () => void): void {
    setImmediate(send)
  }

  protected override async largeResult(index: LogIndex): Promise<ListedResult> {
    if (this.server.own === null) return super.largeResult(index)
    return resultOf(await this.#call('largeResult', undefined, index), 'applied')
  }

  /** Reads changes that are too large for a message directly from this process's member. */
  protected override async recoverChanges(
    query: ChangesRequest,
    error: unknown,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    if (this.server.own === null || !isTooLarge(error)) throw error
    return await this.#call('read', signal, query)
  }

  /** Calls the member that this process runs. */
  async #call<Result>(name: StoreCall, signal?: AbortSignal, ...given: unknown[]): Promise<Result> {
    if (this.#thread !== null) return this.#thread.call(name, signal, ...given)
    const call = callsOf(this.server.own as RunningStore)[name]
    return call(signal ?? this.closed, ...(given as never[])) as Result
  }

  get #thread(): MemberThread<StoreCall> | null {
    const server = this.server.own?.server
    return server instanceof MemberThread ? server : null
  }
}
