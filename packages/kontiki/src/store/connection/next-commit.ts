/** Waits for the next entry that a server applies. */
import { type CallClock, onAbort } from '../../api/calls/index.ts'
import { type KontikiServer, timerMsMax } from '../../api/runtime/index.ts'

/** Resolves when the server has applied an entry, the time is over, or the signal is aborted. */
export function waitForNextCommit(
  server: Pick<KontikiServer, 'on' | 'off'>,
  runtime: Pick<CallClock, 'after'>,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise<void>((resolve) => {
    signal?.throwIfAborted()
    const end = (): void => {
      server.off('commit', end)
      cancelTimer()
      forgetSignal()
      resolve()
    }
    const cancelTimer = runtime.after(Math.min(timeoutMs, timerMsMax), end)
    const forgetSignal = onAbort(signal, end)
    server.on('commit', end)
  })
}
