/** How a database reaches its cluster, and the waits that all of its calls share. */

import { type DiskCalls, KontikiError, type OperationSettings, type QuerySettings } from 'kontiki'
import { onAbort } from 'kontiki/internal/library'
import type { Query } from '../engine/commands.ts'
import { SqlError } from '../engine/errors.ts'
import {
  encodeRequest,
  type Place,
  type Request,
  type TrialAnswer,
  type TrialRequest,
} from '../engine/requests.ts'
import { type Runtime, realRuntime } from '../engine/runtime.ts'
import { decode, decodeResponse, malformed, type PackedTable } from '../engine/values.ts'

/** How a database reaches its cluster. */
export interface Route extends DiskCalls {
  /** The timeout of operations that set none themselves. */
  readonly timeoutMs: number
  /** Reads a member's own copy. Without it, queries go through `query`. */
  readonly read?: (query: Query, signal?: AbortSignal) => PackedTable | Promise<PackedTable>
  /** Writes a plain file from a member's own copy. */
  readonly backup?: (path: string, signal?: AbortSignal) => Promise<void>
  /** Compares the members' reports. Without it, only the servers compare their results. */
  readonly compare?: (settings: OperationSettings & { timeoutMs: number }) => Promise<void>
  /** Waits for what `ready` of a member waits for. */
  readonly ready?: (settings: OperationSettings) => Promise<void>
  /** Waits until a member's own copy has a command; null if it has. */
  readonly reaching?: (index: number) => Promise<void> | null
  /** The hashes of the migrations that a member's own copy has run. */
  readonly migrated?: readonly unknown[]
  /** Answers a request from a member's own copy. Without it, requests go through `query`. */
  readonly answer?: (request: Request) => Promise<unknown>
  /** The clocks of this client. Default: the real ones. */
  readonly runtime?: Runtime
  /** Waits for the activation of a procedure. Without it, the call fails at once. */
  readonly pauseFor?: (name: string) => Promise<void> | undefined
}

/** The settings of an operation, with its timeout filled in. */
export interface Limits extends OperationSettings {
  readonly timeoutMs: number
}

const noBytes = new Uint8Array(0)
const lateMs = 1000
const malformedMessage = malformed().message

export function clockOf(route: Route): Runtime {
  return route.runtime ?? realRuntime
}

/** Returns a function that gives the settings with the time that is left of their timeout. */
export function countDown(route: Route, settings: OperationSettings): () => Limits {
  const { timeoutMs = route.timeoutMs, signal } = settings
  const clock = clockOf(route)
  const deadline = clock.now() + timeoutMs
  return () => ({ timeoutMs: Math.max(1, Math.ceil(deadline - clock.now())), signal })
}

/** Sends a request to the leader. Another server can answer it, after all completed writes. */
export async function ask(
  route: Route,
  request: Request,
  limits?: OperationSettings,
): Promise<unknown> {
  return decodeResponse(await route.query(encodeRequest(request), limits))
}

/** Whether a server lacks a command or a request, or the log has not activated it yet. */
export function isUnknownToServer(error: unknown): boolean {
  return error instanceof SqlError && error.message === malformedMessage
}

/** Waits for a promise until the timeout or the signal. */
export function within<Result>(
  route: Route,
  promise: Promise<Result>,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  problem: string,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const end = (): void => {
      cancelTimer?.()
      stopListening()
    }
    const giveUp = (code: 'TIMEOUT' | 'ABORTED') => () => {
      reject(new KontikiError(code, 'notApplied', problem))
      queueMicrotask(end)
    }
    const cancelTimer =
      timeoutMs < 2 ** 31 ? clockOf(route).after(timeoutMs, giveUp('TIMEOUT')) : null
    const stopListening = onAbort(signal, giveUp('ABORTED'))
    void promise.then(resolve, reject).then(end)
  })
}

/** Waits until the cluster answers, and a member's own copy has all writes that were completed. */
export async function catchUp(route: Route, settings: QuerySettings = {}): Promise<void> {
  const { timeoutMs = route.timeoutMs, signal } = settings
  const deadline = clockOf(route).now() + timeoutMs
  const index = await route.query(noBytes, settings)
  if (route.reaching === undefined) return
  const leftMs = Math.max(1, deadline - clockOf(route).now())
  await reach(route, decode(index) as number, { timeoutMs: leftMs, signal })
}

/** Waits until a member's own copy has a command. */
export function reach(route: Route, index: number, limits: Limits): Promise<void> | undefined {
  const reaching = route.reaching?.(index)
  const problem = 'this server has not applied the latest writes yet'
  return reaching ? within(route, reaching, limits.timeoutMs, limits.signal, problem) : undefined
}

/** Runs a trial, on a member's own copy if there is one. `make` returns each request. */
export async function runTrial(
  route: Route,
  left: () => Limits,
  make: (place: Place | null, timeoutMs: number) => TrialRequest,
): Promise<Exclude<TrialAnswer, readonly ['again', Place]>> {
  for (let place: Place | null = null; ; ) {
    const { timeoutMs, signal } = left()
    const request = make(place, Math.min(timeoutMs, 2 ** 31))
    // The server ends the trial in time, and its error has the better explanation.
    const answering =
      route.answer?.(request) ?? ask(route, request, { timeoutMs: timeoutMs + lateMs, signal })
    const answer = (await (signal === undefined
      ? answering
      : within(route, answering, Infinity, signal, 'the trial was aborted'))) as TrialAnswer
    if (answer[0] !== 'again') return answer
    if (left().timeoutMs <= 1) {
      throw new KontikiError(
        'TIMEOUT',
        'notApplied',
        'other work has interrupted the trial too often',
      )
    }
    place = answer[1]
  }
}
