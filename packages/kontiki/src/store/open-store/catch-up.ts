/** The wait of `ready()` until a member of a store has caught up with its leader. */
import type { Deadline } from '../../api/calls/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'

const pollEveryMs = 20

/** Waits until `whyWaiting` returns null. `askCluster` must reject if the member has stopped. */
export async function caughtUp(
  server: { status(): ServerStatus },
  whyWaiting: (status: ServerStatus) => string | null,
  deadline: Deadline,
  askCluster: () => Promise<void>,
): Promise<void> {
  for (;;) {
    const problem = whyWaiting(server.status())
    if (problem === null) return
    await deadline.pause(pollEveryMs)
    if (deadline.isOver) throw deadline.error(problem)
    await askCluster()
  }
}
