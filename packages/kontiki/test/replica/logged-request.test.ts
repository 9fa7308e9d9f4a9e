/** An entry in the log keeps no reference to the bytes of the request that was read. */
import { expect, test } from 'vitest'
import { payloadOf } from '../../src/consensus/replica/client-service.ts'
import {
  decodeSessionCommand,
  defaultSessionRules,
} from '../../src/consensus/state-machine/index.ts'
import { clientRequest } from '../../src/consensus/wire/index.ts'

test.each([300, 10])(
  'a command of %i bytes is copied, with a session and without one',
  (length) => {
    // As received from a socket: a Buffer, whose slices are views.
    const read = Buffer.alloc(length + 20, 1)
    const command = read.subarray(10, 10 + length)
    const bare = payloadOf(clientRequest(1, 0, 0, 0, command), 5, defaultSessionRules)
    const session = payloadOf(clientRequest(1, 7, 2, 1, command), 5, defaultSessionRules)
    read.fill(9)
    const expected = new Uint8Array(length).fill(1)
    expect(bare).toEqual(expected)
    const decoded = decodeSessionCommand(session)
    expect(decoded).toMatchObject({ kind: 'request', clientId: 7, sequenceNum: 2, timeMs: 5 })
    expect(decoded?.kind === 'request' && new Uint8Array(decoded.command)).toEqual(expected)
  },
)
