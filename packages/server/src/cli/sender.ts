/** Returns the name under which the audit log records the sender of a request. */
import type { Principal } from 'kontiki/internal/store/machine/index.js'

export function senderName(sender: Principal): string {
  return sender.kind === 'user' ? `user:${sender.name}` : sender.kind
}
