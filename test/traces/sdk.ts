/** OpenTelemetry's real SDK, with the spans of a test as text. */
import { context, SpanStatusCode } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { BasicTracerProvider, type ReadableSpan } from '@opentelemetry/sdk-trace-base'
import { expect, onTestFinished, vi } from 'vitest'

export const timeoutMs = 60_000

export class Traces {
  /** All spans, in the order of their starts. */
  readonly spans: ReadableSpan[] = []
  readonly tracer = new BasicTracerProvider({
    spanProcessors: [
      {
        onStart: (span) => void this.spans.push(span),
        onEnd: () => {},
        forceFlush: async () => {},
        shutdown: async () => {},
      },
    ],
  }).getTracer('test')
  readonly telemetry = { tracer: this.tracer }

  /** Tests put the word "secret" into their data, and fail if any span contains it. */
  constructor() {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    onTestFinished(() => {
      context.disable()
      const all = this.spans.map((one) => [one.name, one.attributes, one.status, one.events])
      expect(JSON.stringify(all)).not.toMatch(/secret/i)
    })
  }

  /** Runs an action as a request of a web service. Returns the outline of its trace. */
  request(action: () => Promise<unknown>): Promise<string[]> {
    return this.tracer.startActiveSpan('request', async (span) => {
      await action()
      span.end()
      const { traceId } = span.spanContext()
      const own = this.spans.filter((one) => one.spanContext().traceId === traceId)
      await until(() => own.every((one) => one.ended))
      return this.outline(span.spanContext().spanId)
    })
  }

  /** Returns a line for each span below a parent, with its error. Children are indented. */
  outline(parentId?: string): string[] {
    const children = this.spans.filter((one) => one.parentSpanContext?.spanId === parentId)
    return children.flatMap((span) => {
      const hasFailed = span.status.code === SpanStatusCode.ERROR
      const line = hasFailed ? `${span.name}: ${span.attributes['error.type']}` : span.name
      return [line, ...this.outline(span.spanContext().spanId).map((inner) => `  ${inner}`)]
    })
  }

  ended(name: string): ReadableSpan[] {
    return this.spans.filter((one) => one.name === name && one.ended)
  }

  last(name: string): ReadableSpan {
    return this.ended(name).at(-1) ?? expect.fail(`no span ${name} has ended`)
  }
}

export function durationMs({ duration: [seconds, nanoseconds] }: ReadableSpan): number {
  return seconds * 1e3 + nanoseconds / 1e6
}

export async function until(condition: () => boolean): Promise<void> {
  await vi.waitUntil(condition, { timeout: timeoutMs, interval: 5 })
}

/** Resolves with the error of a call that must fail. */
export function errorOf(call: Promise<unknown>): Promise<Error> {
  return call.then(
    () => expect.fail('the call has succeeded'),
    (error) => error,
  )
}
