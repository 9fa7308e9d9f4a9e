/** Channels whose client identifies itself to each server, before its other requests. */
import { type RequestFields, requestOf } from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'

/** All logins share this request id, because their responses are recognized by `kind`. */
const requestId = 1

/**
 * Opens channels that log in with a password. They also open with a wrong password: the server then
 * refuses each request with that reason, unless it has no access control.
 */
export function withPassword(open: OpenChannel, login: RequestFields<'login'>): OpenChannel {
  return (address, events) => {
    const channel = open(address, {
      ...events,
      opened: () => void channel.send(requestOf('login', requestId, login)),
      message: (message) => {
        if (message.kind === 'loginResponse') events.opened()
        else events.message(message)
      },
    })
    return channel
  }
}

/**
 * Opens channels that log in as a cluster member. The password, `proof`, follows from the
 * replicated state. A denied request is retried, because one of the two servers is then behind.
 */
export function withMemberProof(
  open: OpenChannel,
  proof: (address: string) => string,
): OpenChannel {
  return (address, events) => {
    // Log in even with an empty proof, or the server would take the certificate's name as a user.
    let sent: string | null = null
    const channel = open(address, {
      ...events,
      message: (message) => {
        if (message.kind === 'loginResponse') return
        const isDenied = message.status === 'denied'
        events.message(isDenied ? { ...message, status: 'unavailable' } : message)
      },
    })
    return {
      send: (message) => {
        const password = proof(address)
        if (sent === null || (password !== sent && password !== '')) {
          if (!channel.send(requestOf('login', requestId, { user: '', password }))) return false
          sent = password
        }
        return channel.send(message)
      },
      close: () => channel.close(),
    }
  }
}
