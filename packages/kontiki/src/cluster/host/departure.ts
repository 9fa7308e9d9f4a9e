/** A closing member announces its departure, so that the others do not warn during its restart. */
import type { OpenChannel } from '../../consensus/client/index.ts'
import type { Reply } from '../../consensus/replica/index.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../consensus/wire/index.ts'
import type { ClusterMember } from '../member/index.ts'
import type { HostParts } from './parts.ts'

/** A member that does not answer delays the closing by at most this time. */
const answerTimeoutMs = 1000

/** Returns the announcement of a departure, as JSON. */
const departureJsonOf = (id: string): string => JSON.stringify({ kind: 'departure', id })

/** Sends the announcement to all connected members, and calls `done` once. */
export function announceDeparture(
  member: ClusterMember,
  open: OpenChannel,
  { dialer }: HostParts,
  done: () => void,
): void {
  const peers = membersOf(member).filter((id) => member.transport.connectedAs(id))
  let unanswered = peers.length
  if (unanswered === 0) {
    done()
    return
  }
  const channels = peers.map((id) => {
    const close = (): void => channel.close()
    const closed = (): void => {
      if (--unanswered === 0) end()
    }
    const events = { opened: () => {}, message: close, nonsense: close, closed }
    const channel = open(member.addressOf(id), events)
    channel.send(requestOf('admin', 1, { json: departureJsonOf(member.id) }))
    return channel
  })
  const end = (): void => {
    unanswered = -1
    cancel()
    for (const channel of channels) channel.close()
    done()
  }
  const cancel = dialer.later(answerTimeoutMs, end)
}

/** Handles the announcement of another member. Returns false for any other request. */
export function handleDeparture(
  member: ClusterMember,
  request: ClientRequestMessage,
  reply: Reply,
): boolean {
  if (request.kind !== 'adminRequest') return false
  const id = membersOf(member).find((one) => request.json === departureJsonOf(one))
  if (id === undefined) return false
  member.transport.expectOutage(id)
  reply(responseTo(request, { json: '{}' }))
  return true
}

export function membersOf({ replica }: ClusterMember): string[] {
  return [...(replica?.state.configuration.addresses.keys() ?? [])]
}
