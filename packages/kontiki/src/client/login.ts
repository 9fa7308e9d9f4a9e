/** Channels whose client identifies itself to each server, before its other requests. */
import { type RequestFields, requestOf } from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'

/** The responses to logins are recognized by their kind. */
const requestId = 1

/**
 * Opens channels that log in with a password. They also open if it is wrong: the server then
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
 * Opens the channels of a member. Its proof follows from the replicated state, and is sent whenever
 * it has changed. A denied request is repeated, because one of the two servers is behind.
 */
export function withMemberProof(
  open: OpenChannel,
  proof: (address: string) => string,
): OpenChannel {
  return (address, events) => {
    // Even an empty proof is sent once. The name in the certificate would count as a user.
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
