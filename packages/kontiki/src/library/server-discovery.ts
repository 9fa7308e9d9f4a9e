/** Gives the discovery of a server the real network, timers and promises. */
import { createHash } from 'node:crypto'
import { channelsOver, KontikiError } from '../client/index.ts'
import { Discovery, type DiscoveryParts } from '../discovery/index.ts'
import type { ClusterMember } from '../member/index.ts'
import type { LogIndex } from '../raft/index.ts'
import { TcpDialer } from '../transport/index.ts'
import type { ServerPlan } from './options.ts'
import { onAbort } from './signals.ts'

/** The longest delay of a timer in Node. */
const timerMaxMs = 2 ** 31 - 1

/** Returns null without `discover`. */
export function discoveryOf(
  { discovery, tls }: ServerPlan,
  member: ClusterMember,
  events: Pick<DiscoveryParts, 'warn' | 'decided'>,
): Discovery | null {
  if (discovery === null) return null
  const { source, size, replaceAfterMs } = discovery
  const dialer = new TcpDialer({ tls })
  return new Discovery({
    ...events,
    size,
    replaceAfterMs,
    member,
    lookUp: (done) => void source.lookUp().then(done, done),
    openChannel: channelsOver(dialer, 'it may be starting, or have another secret or certificate'),
    now: () => performance.now(),
    later: (delayMs, callback) => dialer.later(delayMs, callback),
    hash: (text) => createHash('sha256').update(text).digest('hex'),
  })
}

/** Resolves when the cluster could lose any member, and still has the entry. */
export async function untilSafe(
  discovery: Discovery,
  index: LogIndex,
  deadline: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  const cancellations: (() => void)[] = []
  const end = await new Promise<'CLOSED' | 'TIMEOUT' | 'ABORTED' | null>((resolve) => {
    const leftMs = Math.min(Math.max(0, deadline - performance.now()), timerMaxMs)
    const timer = deadline === Infinity ? undefined : setTimeout(resolve, leftMs, 'TIMEOUT')
    cancellations.push(
      () => clearTimeout(timer),
      onAbort(signal, () => resolve('ABORTED')),
      discovery.whenSafe(index, (isSafe) => resolve(isSafe ? null : 'CLOSED')),
    )
  })
  for (const cancel of cancellations) cancel()
  if (end === null) return
  const problem = 'the cluster works, but it is not safe yet to stop another instance'
  throw new KontikiError(end, 'notApplied', problem, signal?.reason)
}
