/** Turns notices of the core into warnings for the operator. */
import type { Notice, ServerId } from '../raft/index.ts'
import type { ServerEvents } from './events.ts'

/** Returns the warning for a notice of the core; null if the notice needs no warning. */
export function noticeWarning(id: ServerId, notice: Notice): ServerEvents['warning'] | null {
  if (notice.kind === 'diskSpace') {
    return notice.isFull
      ? {
          code: 'DISK_FULL',
          text:
            `the disk of ${id} is full, or its process has too many open files: it rejects ` +
            'commands, but answers queries; free some space or close files, and it continues ' +
            'by itself',
        }
      : { code: 'DISK_SPACE', text: `the disk of ${id} has space again: commands are accepted` }
  }
  if (notice.kind !== 'roleChanged' || notice.cause !== 'diskStalled') return null
  const text = `the disk of ${id} hangs: it has saved nothing for an election timeout`
  return { code: 'DISK_HANGS', text: `${text}, so the server stepped down as leader` }
}
