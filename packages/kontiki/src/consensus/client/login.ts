/** Channels whose client identifies itself to each server, before its other requests. */
import { type RequestFields, requestOf } from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'

/** All logins share this request id, because their responses are recognized by `kind`. */
const requestId = 1

/**
 * Opens channels that log in with a password. A channel opens even if the password is wrong. A
 * server with access control then refuses each request, and reports the failed login.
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
 * Opens channels that log in as a cluster member. `proof` returns the password, which is derived
 * from the replicated state. A denial means that one of the two servers lags, so it is retried.
 */
export function withMemberProof(
  open: OpenChannel,
  proof: (address: string) => string,
): OpenChannel {
  return (address, events) => {
    // Log in even if the proof is empty. Otherwise the certificate's name would become the user.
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
