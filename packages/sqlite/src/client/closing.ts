/** Ends what a closing client waits for, and gives up its write lock before the lease ends. */
import { KontikiError } from 'kontiki'
import { leaseMs } from '../write-lock/protocol/timing.ts'
import { type Database, outerWritesOf } from './database.ts'
import { holdWrites } from './lock-link.ts'
import { ask, type Route, startDeadline } from './route.ts'

const timeoutMs = leaseMs / 4

/** Must be called just before the route's client closes. Returns null if it has no ticket. */
export function prepareClose(db: Database, route: Route): Promise<void> | null {
  outerWritesOf(db).close()
  // The holder leaves last, so that the lock does not pass to another ticket of this client.
  const tickets = [...(route.openTickets ?? [])].reverse()
  if (tickets.length === 0) return null
  const open = { ...route }
  const refuse = () =>
    Promise.reject(new KontikiError('CLOSED', 'notApplied', 'the database is closed'))
  Object.assign(route, { propose: refuse, query: refuse })
  const leave = async (): Promise<void> => {
    const deadline = startDeadline(open, { timeoutMs })
    // This entry follows a commit that is in flight, which the next holder must see.
    await holdWrites(open, deadline.settings)
    await Promise.all(
      tickets.map((ticket) => ask(open, { kind: 'leave', ticket }, deadline.settings)),
    )
  }
  // After a failure, the leases expire instead.
  return leave().catch(() => {})
}
