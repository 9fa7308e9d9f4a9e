/**
 * What passes between a program and the worker thread of its member. Each connection and each call
 * has a `MessagePort` of its own, so it ends when either side closes the port or ends.
 */
import type { MessagePort } from 'node:worker_threads'
import { concatBytes } from '../base/bytes.ts'
import { OptionError } from '../base/options.ts'
import { KontikiError } from '../client/index.ts'
import { DirectoryError } from '../disk/index.ts'
import type { Connection, ConnectionHandlers } from '../ports/index.ts'
import { DivergenceError, ReplayChanged } from '../replica/index.ts'
import { ApplyError, JsonError, LocalFailure, ProgramOutdated } from '../state-machine/index.ts'
import { StorageError } from '../storage/index.ts'
import { TransportError } from '../transport/index.ts'
import type { ServerEvents } from './server-events.ts'

export interface MessageToThread {
  readonly port: MessagePort
  /** The function to call. If it is absent, the port is a connection to the server. */
  readonly call?: { readonly name: string; readonly given: readonly unknown[] }
  /** For a call that blocks the program: the thread sets this to 1 when it has answered. */
  readonly answered?: Int32Array
}

/** Marks Kontiki's messages on a thread's main port, which `node --watch` and preloads also use. */
interface TaggedMessage<Message> {
  readonly kontiki: Message
}

/** Returns a listener that ignores the messages of other code. */
export function onlyTaggedMessages<Message>(
  listener: (message: Message) => void,
): (received: Partial<TaggedMessage<Message>> | null) => void {
  return (received) => {
    if (received?.kontiki !== undefined) listener(received.kontiki)
  }
}

export type CallAnswer = { readonly value: unknown } | { readonly error: ErrorData }

/** An event of the server, its status, or a warning of the thread's `process`. */
export type MessageFromThread = readonly [
  name: keyof ServerEvents | 'status' | 'processWarning',
  event: unknown,
]

/** These events occur for each entry, so the thread sends them only while they have a listener. */
export const frequentEvents: readonly (keyof ServerEvents)[] = ['commit', 'saved']

/** Returns a connection over a port. For speed, one message carries all frames of a turn. */
export function portConnection(port: MessagePort, handlers: ConnectionHandlers): Connection {
  const waiting: Uint8Array[] = []
  let isOpen = true
  const flush = (): void => {
    const frames = waiting.splice(0)
    if (frames.length > 0) port.postMessage([concatBytes(frames), frames.map((one) => one.length)])
  }
  port.on('message', ([bytes, lengths]: [Uint8Array, number[]]) => {
    let end = 0
    for (const length of lengths) {
      end += length
      if (isOpen) handlers.frame(bytes.subarray(end - length, end))
    }
  })
  port.on('close', () => {
    isOpen = false
    handlers.closed(null)
  })
  return {
    remote: 'another thread',
    send: (frame) => {
      if (isOpen && waiting.push(frame) === 1) process.nextTick(flush)
      return isOpen
    },
    close: () => {
      flush()
      isOpen = false
      port.close()
    },
  }
}

/** An error as plain data. A structured clone would lose its class and its `code`. */
export interface ErrorData {
  /** The index of the error's class in `errorClasses`. */
  readonly kind: number
  readonly message: string
  readonly stack: string | undefined
  readonly fields: Readonly<Record<string, unknown>>
  readonly cause: ErrorData | null
}

/** The error classes that survive the transfer. Subclasses come first, as the first match wins. */
const errorClasses = [
  OptionError,
  DirectoryError,
  StorageError,
  TransportError,
  ApplyError,
  DivergenceError,
  ProgramOutdated,
  ReplayChanged,
  LocalFailure,
  JsonError,
  KontikiError,
  TypeError,
  RangeError,
  Error,
]

export function encodeError(thrown: unknown): ErrorData {
  const error = thrown instanceof Error ? thrown : new Error(String(thrown))
  const { name, message, stack, cause } = error
  return {
    kind: errorClasses.findIndex((one) => error instanceof one),
    message,
    stack,
    fields: { ...error, name },
    cause: cause === undefined ? null : encodeError(cause),
  }
}

export function decodeError({ kind, message, stack, fields, cause }: ErrorData): Error {
  const options = cause === null ? {} : { cause: decodeError(cause) }
  const error: Error = Reflect.construct(Error, [message, options], errorClasses[kind])
  return Object.assign(error, fields, options, { stack })
}
