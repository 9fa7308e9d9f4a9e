/** Reads the store's revision and size, for senders and subscribers. */
import type { QuerySettings } from '../../api/calls/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import type { StoreStats } from '../machine/index.ts'
import { unexpected } from '../protocol/index.ts'

export async function readStats(
  connection: StoreConnection,
  settings: QuerySettings,
): Promise<StoreStats> {
  const result = await connection.askQuietly({ kind: 'stats' }, settings)
  return result.kind === 'stats' ? result : unexpected(result)
}
