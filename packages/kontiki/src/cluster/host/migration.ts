/** Converts a cluster of the key-value state machine to the store. Stored data needs it. */

import type { Replica } from '../../consensus/replica/index.ts'
import { clientRequest } from '../../consensus/wire/index.ts'
import { migrationCommand } from '../first-release/index.ts'
import type { HostParts } from './parts.ts'

/** Proposes the migration command. Only a leader accepts it, and the host retries if it is lost. */
export function proposeMigration(replica: Replica): void {
  replica.handleClient(clientRequest(0, 0, 0, 0, migrationCommand), () => {})
}

/**
 * Returns a function to call after each applied entry. It takes a snapshot after the conversion:
 * the key-value machine would misread the store's commands, but it refuses the store's snapshot.
 */
export function snapshotAfterMigration(parts: HostParts, takeSnapshot: () => void): () => void {
  let wasPending = false
  return () => {
    const isPending = parts.migration?.isPending === true
    if (wasPending && !isPending) parts.defer(takeSnapshot)
    wasPending = isPending
  }
}
