/**
 * What passes between a program and the worker thread of its member. Each connection has a
 * `MessagePort` of its own. Calls share the thread's main port, which orders them with its events.
 */
import { type MessagePort, parentPort } from 'node:worker_threads'
import { concatBytes } from '../base/bytes.ts'
import { OptionError, plainText } from '../base/options.ts'
import { KontikiError } from '../client/index.ts'
import { DirectoryError } from '../disk/index.ts'
import type { Connection, ConnectionHandlers } from '../ports/index.ts'
import { DivergenceError, ReplayChanged } from '../replica/index.ts'
import { ApplyError, JsonError, LocalFailure, ProgramOutdated } from '../state-machine/index.ts'
import { StorageError } from '../storage/index.ts'
import { TransportError } from '../transport/index.ts'
import type { ServerEvents } from './server-events.ts'

/** A call of one of the thread's functions, or the port of a new connection to the server. */
export type MessageToThread = ThreadCall | MessagePort

/** `caller` is the id for the answer. It is null if the program needs no answer. */
export type ThreadCall = [name: string, given: unknown[], caller: number | BlockedCaller | null]

interface BlockedCaller {
  readonly port: MessagePort
  /** The thread sets this to 1 when it has posted the answer to `port`. */
  readonly answered: Int32Array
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

/** An event of the server, its status, an answer, or a warning or failure of the thread itself. */
export type MessageFromThread = readonly [
  name: keyof ServerEvents | 'status' | 'answer' | 'processWarning' | 'failure',
  event: unknown,
]

export function postToProgram(...message: MessageFromThread): void {
  parentPort?.postMessage({ kontiki: message })
}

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

/** Whether a value can be sent to another thread. */
export function isCloneable(value: unknown): boolean {
  try {
    structuredClone(value)
    return true
  } catch {
    return false
  }
}

/** A state machine can throw anything, so this omits functions, and limits the chain of causes. */
export function encodeError(thrown: unknown, causesMax = 8): ErrorData {
  const error = thrown instanceof Error ? thrown : new Error(plainText(thrown))
  const { name, message, stack, cause } = error
  const fields = Object.entries({ ...error, name }).filter(isCloneable)
  return {
    kind: errorClasses.findIndex((one) => error instanceof one),
    message,
    stack,
    fields: Object.fromEntries(fields),
    cause: cause === undefined || causesMax === 0 ? null : encodeError(cause, causesMax - 1),
  }
}

export function decodeError({ kind, message, stack, fields, cause }: ErrorData): Error {
  const options = cause === null ? {} : { cause: decodeError(cause) }
  const error: Error = Reflect.construct(Error, [message, options], errorClasses[kind])
  return Object.assign(error, fields, options, { stack })
}
