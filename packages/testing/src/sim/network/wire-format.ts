/**
 * Messages as other servers receive them: decoded from their bytes, and reduced to the course's
 * wire format. Other implementations send only the fields of Listing 1: requests have no id, and
 * responses only report success or failure.
 */
import { broken } from 'kontiki/internal/base/assert.js'
import type { Message, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { decodeDatagram } from 'kontiki/internal/consensus/wire/index.js'

export function asCourseMessage(message: Message): Message {
  switch (message.kind) {
    case 'requestVoteRequest':
      return { ...message, requestId: 0, isTransfer: false }
    case 'requestVoteResponse':
    case 'appendEntriesRequest':
      return { ...message, requestId: 0 }
    case 'appendEntriesResponse': {
      const unknown = { matchIndex: 0, hintIndex: 0, hintTerm: 0, diskIsFull: false }
      return { ...message, requestId: 0, ...unknown }
    }
    case 'installSnapshotRequest':
    case 'installSnapshotResponse':
      return broken('servers with only Listing 1 cannot take snapshots')
    default:
      return message // Not in Listing 1; other implementations ignore it.
  }
}

/**
 * Decodes a message from the bytes that a server has sent. It throws only if the codec is broken.
 */
export function messageIn(bytes: Uint8Array, from: ServerId, to: ServerId): Message {
  const decoded = decodeDatagram(bytes, from, to)
  if (decoded.kind === 'message') return decoded.message
  throw new Error(`a server has sent an invalid message: ${JSON.stringify(decoded)}`)
}
