/**
 * Real TCP on this machine: listeners on free ports, Kontiki's clients, and plain sockets. All are
 * closed when a test ends.
 */
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { onTestFinished } from 'vitest'
import { until } from '../../../../test/harness/waiting.ts'
import {
  type ConnectionError,
  type GivenTcpOptions,
  TcpDialer,
  type TcpDialerOptions,
  TcpListener,
  type TcpListenerOptions,
} from '../../src/cluster/transport/index.ts'
import type { Connection, ConnectionHandlers, Listener } from '../../src/consensus/ports/index.ts'

export const host = '127.0.0.1'

/** Called when the test is over, the last one first. */
export function atEnd(end: () => unknown): void {
  onTestFinished(async () => {
    await end()
  })
}

/** One side of a connection, and everything that was reported to it. */
export class End implements ConnectionHandlers {
  connection: Connection | null = null
  opens = 0
  readonly frames: Buffer[] = []
  readonly closings: (Error | null)[] = []

  opened(): void {
    this.opens++
  }

  frame(bytes: Uint8Array): void {
    this.frames.push(Buffer.from(bytes))
  }

  closed(error: Error | null): void {
    this.closings.push(error)
  }

  get isClosed(): boolean {
    return this.closings.length > 0
  }

  /** The code of the error that closed it. Empty without an error. */
  get code(): string {
    return (this.closings[0] as ConnectionError | null)?.code ?? ''
  }

  texts(): string[] {
    return this.frames.map((frame) => frame.toString())
  }
}

export interface Served {
  readonly listener: TcpListener
  readonly port: number
  readonly address: string
  /** The clients in the order of their arrival. */
  readonly ends: End[]
}

/** A listener for clients. `onFrame` may handle each recorded frame. */
export async function serve(
  options: GivenTcpOptions<TcpListenerOptions> = {},
  onFrame: (end: End, bytes: Uint8Array) => void = () => undefined,
): Promise<Served> {
  const ends: End[] = []
  const client: Listener = (connection) => {
    const end = new End()
    end.connection = connection
    ends.push(end)
    return {
      frame: (bytes) => {
        end.frame(bytes)
        onFrame(end, bytes)
      },
      closed: (error) => end.closed(error),
    }
  }
  const listener = new TcpListener({ sweepMs: 10, ...options })
  await listener.start(host, 0, { client, server: null })
  atEnd(() => listener.stop())
  const { port } = listener
  return { listener, port, address: `${host}:${port}`, ends }
}

/** One of Kontiki's clients. */
export function dial(address: string, options: GivenTcpOptions<TcpDialerOptions> = {}): End {
  const end = new End()
  end.connection = new TcpDialer({ sweepMs: 10, ...options }).connect(address, end)
  atEnd(() => end.connection?.close())
  return end
}

/** A plain socket. What it receives is recorded as bytes unless it is paused. */
export interface Raw {
  readonly socket: Socket
  readonly received: Buffer[]
  readonly errors: Error[]
  isClosed: boolean
}

export async function rawClient(port: number): Promise<Raw> {
  const socket = connect({ host, port })
  const raw: Raw = { socket, received: [], errors: [], isClosed: false }
  socket.on('data', (chunk) => raw.received.push(chunk))
  socket.on('error', (error) => raw.errors.push(error))
  socket.on('close', () => {
    raw.isClosed = true
  })
  atEnd(() => socket.destroy())
  await once(socket, 'connect')
  return raw
}

/** A frame as it is in the stream. */
export function framed(text: string | Uint8Array, flag = 0): Buffer {
  const body = Buffer.from(text)
  const header = Buffer.alloc(4)
  header.writeUInt32BE(body.length + flag)
  return Buffer.concat([header, body])
}

/** Waits for the connection to be closed, and returns the code. */
export async function closing(end: End): Promise<string> {
  await until('a connection to be closed', () => end.isClosed)
  return end.code
}
