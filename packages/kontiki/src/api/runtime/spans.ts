/**
 * The spans of a program's calls, such as a lock or a SQL statement. Arguments and error messages
 * can be secret, and are never reported.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { KontikiError } from '../../base/errors.ts'
import { isError } from '../../base/realms.ts'

export type SpanAttributes = Record<string, string | number>

/** The values of OpenTelemetry's `SpanKind`. */
export const spanKinds = { internal: 0, client: 2, consumer: 4 } as const

/** OpenTelemetry's `SpanStatusCode.ERROR`. */
const errorStatus = 2

interface SpanOptions {
  readonly kind: number
  readonly attributes: SpanAttributes
  /** Starts a new trace, instead of continuing that of the active span. */
  readonly root?: boolean
}

export interface Span {
  setAttributes(attributes: SpanAttributes): unknown
  setStatus(status: { code: number }): unknown
  end(): void
}

/** The methods of OpenTelemetry's tracer that are called. Only the first one is required. */
export interface Tracer {
  startSpan(name: string, options: SpanOptions): Span
  startActiveSpan?<Result>(name: string, options: SpanOptions, run: (span: Span) => Result): Result
}

/** Starts a span, and makes it the parent of the spans that `run` starts. `run` must end it. */
export function startActiveSpan<Result>(
  tracer: Tracer,
  name: string,
  options: SpanOptions,
  run: (span: Span) => Result,
): Result {
  if (tracer.startActiveSpan === undefined) return run(tracer.startSpan(name, options))
  return tracer.startActiveSpan(name, options, run)
}

/** Runs an action in a span, which gets the action's duration and error. */
export function inSpan<Result>(
  tracer: Tracer,
  name: string,
  options: SpanOptions,
  action: (span: Span) => Promise<Result>,
): Promise<Result> {
  return startActiveSpan(tracer, name, options, async (span) => {
    try {
      return await action(span)
    } catch (error) {
      markFailed(span, errorAttributes(error))
      throw error
    } finally {
      span.end()
    }
  })
}

export function markFailed(span: Span, attributes: SpanAttributes): void {
  span.setAttributes(attributes)
  span.setStatus({ code: errorStatus })
}

/** Describes an error. A program's own error shows only its class: any field can hold a value. */
export function errorAttributes(error: unknown): Record<string, string> {
  try {
    if (error instanceof KontikiError) {
      return { 'error.type': error.code, 'kontiki.outcome': error.outcome }
    }
    if (isError(error)) return { 'error.type': error.constructor.name || 'Error' }
  } catch {
    // A handler can throw anything, such as a revoked proxy.
  }
  return { 'error.type': '_OTHER' }
}

/**
 * Whether the requests of the current async context get no spans. Null until the process has a
 * tracer, because before Node 24 an `AsyncLocalStorage` slows down every promise.
 */
let suppression: AsyncLocalStorage<boolean> | null = null

/** Makes {@link withoutRequestSpans} take effect. */
export function enableSpanSuppression(): void {
  suppression ??= new AsyncLocalStorage()
}

export function areRequestSpansSuppressed(): boolean {
  return suppression?.getStore() === true
}

/** Runs background work. Its requests get no spans, nor do those of its timers and promises. */
export function withoutRequestSpans<Result>(work: () => Result): Result {
  return suppression === null ? work() : suppression.run(true, work)
}

/** Calls a function of the program from background work, so that its requests get spans again. */
export function withRequestSpans<Result>(callback: () => Result): Result {
  return suppression?.getStore() ? suppression.run(false, callback) : callback()
}
