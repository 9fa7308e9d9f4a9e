/** Keeps a majority for the last outcomes of workers whose members close at the same time. */
import { bytesEqual } from '../../base/bytes.ts'
import type { QueueAccess } from './jobs.ts'
import { finishing } from './layout.ts'
import { readPage, readPages } from './requests.ts'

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
  for (let isNeeded = claims.entries.length > 0; isNeeded && runtime.now() < untilMs; ) {
    await connection.sleep(pollMs, new AbortController().signal)
    isNeeded = false
    for await (const page of readPages(connection, keys.of('workers'), settings)) {
      isNeeded ||= page.some(
        (one) => bytesEqual(one.value, finishing) && !bytesEqual(one.key, ownKey),
      )
    }
  }
}
