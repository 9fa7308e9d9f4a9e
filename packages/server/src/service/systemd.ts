/** Reports to systemd that the server has started, for units with `Type=notify`. */
import { execFile } from 'node:child_process'
import { systemReason } from '../cli/errors.ts'
import type { ServerLog } from './log.ts'

/**
 * Notifies systemd by running `systemd-notify`, because Node.js cannot send a datagram on a Unix
 * socket. That program can send in the name of this process only if it runs as root.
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
