/**
 * What passes between a program and the worker thread of its member. After an upgrade or a rollback
 * in place, a takeover starts the thread of the next or the last release, which must read these.
 */
import { type MessagePort, parentPort } from 'node:worker_threads'
import { concatBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { OptionError, plainText } from '../../base/options.ts'
import { DirectoryError } from '../../cluster/disk/index.ts'
import type { ServerEvents } from '../../cluster/host/index.ts'
import { TransportError } from '../../cluster/transport/index.ts'
import type { Connection, ConnectionHandlers } from '../../consensus/ports/index.ts'
import { DivergenceError } from '../../consensus/replica/index.ts'
import {
  ApplyError,
  JsonError,
  LocalFailure,
  ProgramOutdated,
} from '../../consensus/state-machine/index.ts'
import { StorageError } from '../../consensus/storage/index.ts'

export interface MessageToThread {
  /** The function to call. If it is absent, the port is a connection to the server. */
  readonly call?: { readonly name: string; readonly given: readonly unknown[] }
  /** Identifies the answer, which is sent on the main port, in order with the events. */
  readonly id?: number
  /** Receives the answer to a call that blocks the program. */
  readonly port?: MessagePort
  /** For a call that blocks the program: the thread sets this to 1 when it has answered. */
  readonly answered?: Int32Array
}

/** Returns a listener that ignores the messages of `node --watch` and preloads on the main port. */
export function onlyTaggedMessages<Message>(
  listener: (message: Message) => void,
): (received: { readonly kontiki?: Message } | null) => void {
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
  readonly brand?: string | false
  readonly message: string
  readonly stack: string | undefined
  readonly fields: Readonly<Record<string, unknown>>
  readonly cause: ErrorData | null
}

/** The first match wins. Never change this list: `instanceof` finds other classes by `brand`. */
const errorClasses = [
  OptionError,
  DirectoryError,
  StorageError,
  TransportError,
  ApplyError,
  DivergenceError,
  ProgramOutdated,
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
  return {
    kind: errorClasses.findIndex((one) => error instanceof one),
    brand: error instanceof KontikiError && Reflect.get(error.constructor, 'brand'),
    message,
    stack,
    fields: Object.fromEntries(Object.entries({ ...error, name }).filter(isCloneable)),
    cause: cause === undefined || causesMax === 0 ? null : encodeError(cause, causesMax - 1),
  }
}

export function decodeError({ kind, brand, message, stack, fields, cause }: ErrorData): Error {
  const options = cause === null ? {} : { cause: decodeError(cause) }
  let type = errorClasses[kind] as { new (): Error; brand?: string }
  if (brand && brand !== type.brand) type = Object.assign(class extends type {}, { brand })
  const error: Error = Reflect.construct(Error, [message, options], type)
  return Object.assign(error, fields, options, { stack })
}
