/** The connection of a store whose member is run by another process of this machine. */
import { type AttachedServer, warnOnce } from '../library/index.ts'
import { asMember } from './as-member.ts'
import { RemoteConnection } from './connect-store.ts'
import type { ByteServer } from './local-connection.ts'
import type { Member } from './open-store.ts'

export class AttachedConnection extends RemoteConnection {
  readonly name: string
  readonly server: ByteServer
  /** Resolves when this process runs the member. */
  readonly takeover: Promise<Member>

  constructor(server: AttachedServer<Uint8Array, Member>) {
    // This process has no copy of the users, so it learns of access control from each refusal.
    const access = { isEnabled: false }
    const watching = (signal: AbortSignal) => {
      const send = (query: Uint8Array) => server.watch(query, signal)
      return asMember({ propose: send, query: send }, access)
    }
    super({
      ...asMember(server, access),
      watch: (query, signal) => watching(signal).query(query),
      close: () => server.close(),
    })
    this.name = `${server.id}:${process.pid}`
    this.server = server
    this.takeover = server.takeover
    server.on('closed', () => this.ended(`server ${server.id} was closed`))
  }

  /** It waits, because after a reload no worker has started the member itself. */
  async extend(moduleUrl: string, settings: unknown): Promise<unknown> {
    const text = 'another process runs the member; the console starts if this one takes over'
    warnOnce('KONTIKI_CONSOLE_WAITS', `${text}, so do not await serveConsole in workers`)
    return (await this.takeover).extend?.(moduleUrl, settings)
  }
}
