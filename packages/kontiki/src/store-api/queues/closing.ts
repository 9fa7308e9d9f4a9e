/** Keeps a majority for the last outcomes of workers whose members close at the same time. */
import { bytesEqual } from '../../base/bytes.ts'
import type { QueueAccess } from './jobs.ts'
import { finishing } from './layout.ts'
import { readPage } from './requests.ts'

/** The time between two reads. Within it, the other workers must report that they are closing. */
const pollMs = 100

/** Waits while another worker is `finishing`, at most until `untilMs`. */
export async function waitForClosingWorkers(
  { connection, keys }: QueueAccess,
  ownKey: Uint8Array,
  untilMs: number,
): Promise<void> {
  const { runtime } = connection
  const settings = { consistency: 'stale', timeoutMs: pollMs } as const
  const claims = await readPage(connection, keys.of('running'), null, 1, settings)
  while (claims.entries.length > 0 && runtime.now() < untilMs) {
    await connection.sleep(pollMs, new AbortController().signal)
    const { entries } = await readPage(connection, keys.of('workers'), null, 0, settings)
    const others = entries.filter(({ key }) => !bytesEqual(key, ownKey))
    if (!others.some(({ value }) => bytesEqual(value, finishing))) return
  }
}
