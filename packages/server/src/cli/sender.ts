/** The name of a request's sender in the audit log. */
import type { Principal } from 'kontiki/internal/store'

export function senderName(sender: Principal): string {
  return sender.kind === 'user' ? `user:${sender.name}` : sender.kind
}
