/** `startEtcd`: a server with etcd's API, for the tests of programs that use etcd. */
import { serveEtcd } from '@kontiki/server/internal/etcd/index.js'
import { closeOnError } from 'kontiki/internal/api/runtime/index.js'
import { warnOfError } from 'kontiki/internal/api/settings/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'

/** Settings of `startEtcd`. */
export interface TestEtcdSettings {
  /** The port for clients. Default: a free one. */
  readonly port?: number
}

/** A running server, returned by `startEtcd`. */
export interface TestEtcd {
  /** Where clients reach the server, such as `http://127.0.0.1:2379`. */
  readonly url: string
  /** The TCP port in `url`. */
  readonly port: number
  /** Stops the server. Its keys are lost. */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Starts a server for the clients of etcd in this process, with an empty store in memory. Resolves
 * when clients can use it, which takes some milliseconds.
 *
 * @example
 * ```ts
 * const etcd = await startEtcd()
 * const client = new Etcd3({ hosts: etcd.url }) // from the package etcd3
 * await client.put('color').value('green')
 * client.close()
 * await etcd.close()
 * ```
 */
export async function startEtcd({ port: wanted = 0 }: TestEtcdSettings = {}): Promise<TestEtcd> {
  const servers = { etcd: '127.0.0.1:0' }
  const member = await openStoreMember({ id: 'etcd', servers, storage: 'memory' })
  const close = (): Promise<void> => member.close()
  let onReady = (): void => {}
  const ready = new Promise<void>((resolve) => {
    onReady = resolve
  })
  const serving = serveEtcd(member, {
    clients: [{ host: '127.0.0.1', port: wanted }],
    onReady: () => onReady(),
    onError: warnOfError,
  })
  const port = await closeOnError(member, () => serving)
  await ready
  return { url: `http://127.0.0.1:${port}`, port, close, [Symbol.asyncDispose]: close }
}
