/**
 * The values that entries keep beside the user's data, from `revision2` on. They are rows of
 * `_kontiki_start`, so the schema is the same as in earlier releases.
 */
import { findDifferences } from './builds.ts'
import type { Prepared } from './driver.ts'
import { malformed } from './values.ts'

/** The `run` of the command `report` by which a member announces its build. */
export const buildRun = 'build'

const ids = {
  /** The build of each member, as pairs in JSON. */
  builds: 11,
  /** What `findDifferences` returns for these builds. */
  differences: 12,
  /** Present while all rows of the user's tables were written by migrations. */
  onlySeeded: 13,
}

interface Connection {
  own(sql: string): Prepared
}

type Note = keyof typeof ids

const [read, write, remove] = [
  'SELECT entry FROM _kontiki_start WHERE id = ?',
  'REPLACE INTO _kontiki_start VALUES (?, ?)',
  'DELETE FROM _kontiki_start WHERE id = ?',
]

/** Returns '' for a note that is absent. */
export function readNote(connection: Connection, note: Note): string {
  return String(connection.own(read).get(ids[note])?.[0] ?? '')
}

export function writeNote(connection: Connection, note: Note, text: string): void {
  if (text === '') connection.own(remove).run(ids[note])
  else connection.own(write).run(ids[note], text)
}

export function readBuilds(connection: Connection): Map<string, string> {
  return new Map(JSON.parse(readNote(connection, 'builds') || '[]'))
}

/** Records a member's build. Drops those of former members, unless `members` is `[]`. */
export function noteBuild(
  connection: Connection,
  member: string,
  build: string,
  members: string,
): void {
  const present: unknown = JSON.parse(members)
  if (!Array.isArray(present)) throw malformed()
  const builds = readBuilds(connection).set(member, build)
  for (const id of builds.keys()) if (present.length > 0 && !present.includes(id)) builds.delete(id)
  writeNote(connection, 'builds', JSON.stringify([...builds]))
  writeNote(connection, 'differences', findDifferences([...builds.values()]))
}

/** Gives an imported file the notes on the builds. */
export function copyBuilds(from: Connection, to: Connection): void {
  for (const note of ['builds', 'differences'] as const) writeNote(to, note, readNote(from, note))
}
