/** Reports to systemd that the server has started, for units with `Type=notify`. */
import { execFile } from 'node:child_process'
import { systemReason } from '../cli/errors.ts'
import type { ServerLog } from './log.ts'

/**
 * The message is a datagram on a Unix socket, which Node.js cannot send. So systemd's own program
 * sends it. Only for root can that program do so in the name of this process.
 */
export function notifySystemd(log: ServerLog): void {
  if (!process.env.NOTIFY_SOCKET) return
  if (process.getuid?.() !== 0) {
    log.write('info', 'systemd', 'notifying systemd; its unit needs NotifyAccess=all')
  }
  execFile('systemd-notify', ['--ready'], (error, _, stderr) => {
    if (error === null) return
    log.write('warn', 'systemd', `systemd-notify has failed: ${stderr || systemReason(error)}`)
  })
}
