/** Frames over a Unix socket, between processes of one host that trust each other. */
import type { Socket } from 'node:net'
import type { Connection, ConnectionEvents } from '../../consensus/ports/index.ts'
import { ByteBudget } from './byte-budget.ts'
import { FramedSocket } from './framed-socket.ts'
import { Sweeper } from './sweeper.ts'
import { defaultServerLimits, defaultTcpDialerOptions } from './tcp-options.ts'
import { Turns } from './turns.ts'

/** No timeouts: the system closes the socket when a process ends, so a silent peer is only busy. */
const limits = {
  ...defaultServerLimits,
  connectTimeoutMs: Infinity,
  firstFrameTimeoutMs: Infinity,
  frameTimeoutMs: Infinity,
  stallTimeoutMs: Infinity,
  silenceMaxMs: Infinity,
  pingAfterMs: 0,
}

const sharedByConnections = {
  sweeper: new Sweeper(defaultTcpDialerOptions.sweepMs),
  budget: new ByteBudget(defaultTcpDialerOptions.buffersBytesMax),
  turns: new Turns(),
}

/** Exchanges frames over a local socket. `remote` names the other end in error messages. */
export function framedLocalSocket(
  socket: Socket,
  remote: string,
  events: ConnectionEvents,
): Connection {
  return new FramedSocket(socket, remote, limits, sharedByConnections, {
    ...events,
    control: () => socket.destroy(),
  })
}
