/**
 * `kontiki/console`: the operator's console for a store that runs inside a program.
 *
 * @module kontiki/console
 */
import { randomUUID } from 'node:crypto'
import { BroadcastChannel } from 'node:worker_threads'
import { type MemberStore, OptionError } from 'kontiki'
import { checkFunction } from 'kontiki/internal/api/calls/index.js'
import { packageFile } from 'kontiki/internal/api/runtime/index.js'
import { checkNames } from 'kontiki/internal/base/options.js'
import { memberOf } from 'kontiki/internal/store/open-store/index.js'

/** The settings of `serveConsole`. */
export interface ConsoleSettings {
  /** The port on 127.0.0.1. Default: a free one. */
  readonly port?: number
  /** Called for each action of an operator, for the program's audit log. */
  readonly onAudit?: (event: ConsoleAuditEvent) => void
}

/** An action of the console or of `kontiki queue` that has had an effect, or may have. */
export interface ConsoleAuditEvent {
  /** The action that was requested. */
  readonly action:
    | 'put'
    | 'delete'
    | 'release'
    | 'run'
    | 'retry'
    | 'cancel'
    | 'pause'
    | 'resume'
    | 'retryAll'
    | 'clear'
    | 'transfer'
    | 'backup'
  /** `user:NAME`, or `anonymous` without access control. */
  readonly by: string
  /** The IP address of the browser or of the command. */
  readonly address: string
  /** `ok`: the action has taken effect. `unknown`: it may or may not have taken effect. */
  readonly outcome: 'ok' | 'unknown'
  /** The key that was changed or deleted. */
  readonly key?: string
  /** The task for which a run was requested. */
  readonly task?: string
  /** The queue that was changed. */
  readonly queue?: string
  /** The state whose jobs were cleared. */
  readonly state?: string
  /** The id of the job that was retried or cancelled. */
  readonly job?: string
  /** The member to which the leadership was transferred. */
  readonly member?: string
}

/**
 * Serves the console of a store on 127.0.0.1, until the store is closed. Resolves with its address,
 * which ends with a secret token. Without users it permits all changes, so keep it out of logs.
 *
 * @example
 * ```ts
 * const store = await openStore({ id: 'a', servers, dataDir: 'data/a', bootstrap: true })
 * await writeFile('console-url', await serveConsole(store, { port: 8080 }), { mode: 0o600 })
 * ```
 */
export async function serveConsole<Value>(
  store: MemberStore<Value>,
  settings: ConsoleSettings = {},
): Promise<string> {
  checkNames('serveConsole', settings, ['port', 'onAudit'])
  const { port = 0, onAudit } = settings
  checkFunction('onAudit', onAudit)
  if (!Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new OptionError('port', `must be from 0 to 65535; it is ${String(port)}`)
  }
  const member = memberOf(store)
  if (member?.extend === undefined) {
    throw new OptionError('store', 'must be the result of openStore, with a member in this process')
  }
  member.closed.throwIfAborted()
  const routes = packageFile(import.meta.url, './store.js', 'serveConsole')
  // Audit events arrive over a channel, because the member can run in another thread.
  const channel = randomUUID()
  const events = new BroadcastChannel(channel)
  events.onmessage = (message) => onAudit?.((message as { data: ConsoleAuditEvent }).data)
  // Subscribe before `extend`: in a worker it waits to run the member, and the store may close.
  store.server.on('closed', () => events.close())
  try {
    return (await member.extend(routes.href, { port, channel })) as string
  } catch (error) {
    events.close()
    // Never settle if the store closes: an unhandled rejection would crash a stopping worker.
    if (error === member.closed.reason) return new Promise(() => {})
    throw error
  }
}
