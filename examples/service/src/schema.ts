/** The SQL schema: its migrations, and its types for Kysely. */
import type { Generated } from 'kysely'

/**
 * Each script runs once for the whole cluster. Append new scripts, and never change one that has
 * run. The previous version of the shop must work with the new schema, because that version keeps
 * running during a deploy, and returns in a rollback.
 */
export const migrations = [
  `CREATE TABLE orders (
    user TEXT NOT NULL,
    id TEXT NOT NULL,
    item TEXT NOT NULL,
    quantity INTEGER NOT NULL,
    status TEXT NOT NULL DEFAULT 'placed',
    placed_at INTEGER NOT NULL DEFAULT (unixepoch()),
    PRIMARY KEY (user, id)
  ) STRICT`,
  'CREATE INDEX orders_by_status ON orders (status, placed_at)',
]

export interface Order {
  user: string
  id: string
  item: string
  quantity: number
}

export type Status = 'placed' | 'paid' | 'expired'

export interface Tables {
  orders: Order & { status: Generated<Status>; placed_at: Generated<number> }
}
