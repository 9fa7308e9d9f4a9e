/** Turns notices of the core into warnings for the operator. */
import type { Notice, ServerId } from '../../consensus/raft/index.ts'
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
  if (notice.kind === 'machineStalled' && notice.isStalled) {
    const text = `the state machine of ${id} is seconds behind the log`
    return { code: 'MACHINE_STALLED', text: `${text}; other members serve its clients if they can` }
  }
  if (notice.kind === 'contradiction') {
    const remedy = 'a member may have lost committed entries; back up this server before a restart'
    return { code: 'CONTRADICTION', text: `${notice.from} ${notice.what}: ${remedy}` }
  }
  if (notice.kind !== 'roleChanged' || notice.cause !== 'diskStalled') return null
  const text = `the disk of ${id} hangs: it has saved nothing for an election timeout`
  return { code: 'DISK_HANGS', text: `${text}, so the server stepped down as leader` }
}
