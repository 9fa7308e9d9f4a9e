/** The messages of the bare exchange. Each has about the size of an entry with a put. */
import type { Socket } from 'node:net'

export const kinds = { put: 1, forward: 2, append: 3, acknowledge: 4, commit: 5, done: 6 } as const

export type Kind = (typeof kinds)[keyof typeof kinds]

export const messageBytes = 300

export function message(kind: Kind, origin: number, index: number): Buffer {
  const bytes = Buffer.allocUnsafe(messageBytes)
  bytes[0] = kind
  bytes[1] = origin
  bytes.writeUInt32LE(index, 2)
  return bytes
}

type Receive = (kind: Kind, origin: number, index: number, from: Socket) => void

export function readMessages(socket: Socket, receive: Receive): Socket {
  let rest: Buffer = Buffer.alloc(0)
  // The other process is killed at the end.
  socket.setNoDelay().on('error', () => {})
  return socket.on('data', (part: Buffer) => {
    rest = rest.length === 0 ? part : Buffer.concat([rest, part])
    for (; rest.length >= messageBytes; rest = rest.subarray(messageBytes)) {
      receive(rest[0] as Kind, rest[1] as number, rest.readUInt32LE(2), socket)
    }
  })
}
