/**
 * A write that is too large for one request enters the log in pieces, and a final `join` entry runs
 * it. Until then, each piece is a row of `_kontiki_import`, keyed by its negated log index.
 */

import { SqlError } from '../sql/errors.ts'
import { type Command, decodeCommand, type PieceCommand } from './commands.ts'
import type { Connection } from './connection.ts'
import { decodeWrapped } from './transaction-commands.ts'
import { malformed } from './values.ts'

/** The limit for the SQL and values of one write or transaction. */
export const writeBytesMax = 16_000_000
export const pieceBytes: number = 512 * 1024
/** The most pieces per write. They hold over `writeBytesMax`, since a commit adds its counters. */
export const piecesMax = 48

/** Deletes all but the newest pieces, since a client can crash between its pieces. */
const dropOldPieces = `DELETE FROM _kontiki_import WHERE offset IN
  (SELECT offset FROM _kontiki_import WHERE offset < 0 ORDER BY offset LIMIT -1 OFFSET 128)`
const piecesOfWrite = 'FROM _kontiki_import WHERE offset < 0 AND id = ?'

export function checkWriteSize(what: string, bytes: number): void {
  if (bytes <= writeBytesMax) return
  const problem = `${what} has at most ${writeBytesMax} bytes of SQL and values`
  throw new SqlError('TOO_LARGE', `${problem}: split it into several`)
}

export function executePieceCommand(
  connection: Connection,
  index: number,
  [kind, id, content]: PieceCommand,
  execute: (joined: Command) => unknown,
): unknown {
  if (!connection.isRevision3) throw malformed()
  if (kind === 'piece') {
    if (content.length > pieceBytes) throw malformed()
    connection.own('INSERT INTO _kontiki_import VALUES (?, ?, ?)').run(-BigInt(index), id, content)
    connection.own(dropOldPieces).run()
    return null
  }
  const result = content === 0 ? null : execute(joinPieces(connection, id, content))
  connection.own(`DELETE ${piecesOfWrite}`).run(id)
  return result
}

function joinPieces(connection: Connection, id: string, count: number): Command {
  if (count > piecesMax) throw malformed()
  const pieces = connection.own(`SELECT bytes ${piecesOfWrite} ORDER BY offset DESC`).all(id).flat()
  if (pieces.length !== count) {
    const problem = 'other large writes or an import have displaced this write'
    throw new SqlError('CONFLICT', `${problem}; nothing was changed, so run it again`)
  }
  const command = decodeCommand(Buffer.concat(pieces as Uint8Array[]))
  if (command[0] !== 'commit' && command[0] !== 'write') throw malformed()
  // Refuse a procedure call: pieces are joined in a helper, which lacks the code of procedures.
  if (command[0] === 'commit' || decodeWrapped(command[1])[0] !== 'call') return command
  throw new SqlError('TOO_LARGE', 'the arguments of a procedure must fit into one request')
}
