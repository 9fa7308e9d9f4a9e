/** The link to a host in another process, thread or call, and the requests that use it. */
import { channelsOver, type OpenChannel } from '../../consensus/client/index.ts'
import type { Connection, ConnectionEvents } from '../../consensus/ports/index.ts'
import {
  type AttachRequest,
  encodeFrame,
  parseFrame,
  type WorkerReport,
  type WorkerRequest,
} from './frames.ts'

/** Connects to one host: over a local socket, over a `MessagePort`, or within the process. */
export interface HostLink {
  /** The id of the holder's process, for messages. */
  readonly pid: number
  /** Opens a connection. If the holder does not share its member, it closes with `LOCKED`. */
  connect(events: ConnectionEvents): Connection
}

/** Starts a timer, and returns the function that cancels it. */
export type StartTimer = (delayMs: number, callback: () => void) => () => void

/** The address at which a client reaches the holder's own server. */
export const ownMember = 'the local member'

/** The timeout for a holder's first report. It is long, since the holder's server starts first. */
const firstReportTimeoutMs = 30_000

/** Opens a connection for a request. The connection counts as opened when the holder answers. */
export function sendRequest(
  link: HostLink,
  request: WorkerRequest,
  events: ConnectionEvents,
): Connection {
  let isOpen = false
  const connection = link.connect({
    opened: () => {},
    frame: (bytes) => {
      if (isOpen) return events.frame(bytes)
      isOpen = true
      events.opened()
    },
    closed: (error) => events.closed(error),
  })
  connection.send(encodeFrame(request))
  return connection
}

/** Connects a client to any member through the holder, and with the rights of the holder. */
export function channelsThrough(link: () => HostLink): OpenChannel {
  return channelsOver({
    connect: (to, events) => {
      return sendRequest(link(), { kind: 'channel', address: to === ownMember ? null : to }, events)
    },
  })
}

interface AttachEvents {
  reported(report: WorkerReport): void
  /** The last event. `isExclusive`: the holder runs, but refuses workers or does not answer. */
  ended(isExclusive: boolean): void
}

/** Attaches to a holder, and receives its reports. Closing the result stops all events. */
export function attach(
  link: HostLink,
  request: AttachRequest,
  later: StartTimer,
  events: AttachEvents,
): Pick<Connection, 'send' | 'close'> {
  let isOver = false
  const close = (): void => {
    isOver = true
    cancelTimer()
    connection.close()
  }
  const end = (isExclusive: boolean): void => {
    if (isOver) return
    close()
    events.ended(isExclusive)
  }
  const cancelTimer = later(firstReportTimeoutMs, () => end(true))
  const connection = link.connect({
    opened: () => {},
    frame: (bytes) => {
      cancelTimer()
      events.reported(parseFrame(bytes))
    },
    closed: (error) => end(isLocked(error)),
  })
  connection.send(encodeFrame(request))
  return { send: (frame) => connection.send(frame), close }
}

export function isLocked(error: unknown): boolean {
  return (error as { code?: unknown } | null)?.code === 'LOCKED'
}
