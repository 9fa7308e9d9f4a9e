/** The connection of a store whose member is run by another process of this machine. */
import type { AttachedServer } from '../library/index.ts'
import { asMember } from './as-member.ts'
import { RemoteConnection } from './connect-store.ts'
import type { ByteServer } from './local-connection.ts'

export class AttachedConnection extends RemoteConnection {
  readonly name: string
  readonly server: ByteServer

  constructor(server: AttachedServer<Uint8Array>) {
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
    server.on('closed', () => this.ended(`server ${server.id} was closed`))
  }
}
