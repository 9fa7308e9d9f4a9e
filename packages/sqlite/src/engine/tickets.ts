/**
 * The tickets of the write lock. `web/7` is the seventh ticket of the client `web`. The ticket of
 * plain writes also states their place among that client's transactions: the writes of `web/7>4`
 * were all called after the tickets up to `web/4` were made. The writes of `web/7>4!` are also
 * urgent. The client `3f9a@b` runs in the instance `b`. These facts are part of the ticket, because
 * servers of earlier releases reject a request with an unknown field.
 */
import type { Ticket } from './requests.ts'

const instanceLengthMax = 100

export function clientName(id: string, instance: string | undefined): string {
  if (instance === undefined) return id
  return `${id}@${instance.replace(/[^\w.:[\]-]/g, '_').slice(0, instanceLengthMax)}`
}

/** A client of an earlier release does not name its instance. */
export function instanceOf(ticket: Ticket): string {
  return /@([\w.:[\]-]+)\//.exec(ticket)?.[1] ?? 'an unnamed client'
}

export function ticketOfWrites(ticket: Ticket, ticketsBefore: number, isUrgent: boolean): Ticket {
  return `${ticket}>${ticketsBefore}${isUrgent ? '!' : ''}`
}

/** Whether a write may have a short timeout. A client of an earlier release does not say. */
export function areUrgent(writes: Ticket): boolean {
  return writes.endsWith('!') || !writes.includes('>')
}

export function clientOf(ticket: Ticket): string {
  return ticket.slice(0, ticket.lastIndexOf('/') + 1)
}

export function numberOf(ticket: Ticket): number {
  return Number.parseInt(ticket.slice(clientOf(ticket).length), 10)
}

/** Returns how many tickets preceded these writes; 0 for a client of an earlier release. */
export function ticketsBefore(writes: Ticket): number {
  return Number(/>(\d+)!?$/.exec(writes)?.[1] ?? 0)
}
