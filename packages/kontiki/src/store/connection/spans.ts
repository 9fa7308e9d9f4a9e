/** The spans of a store's locks, tasks, jobs and messages. See docs/reference/monitoring.md. */
import {
  areRequestSpansSuppressed,
  inSpan,
  type Span,
  type SpanAttributes,
  spanKinds,
  type Tracer,
  withoutRequestSpans,
} from '../../api/runtime/index.ts'

/** Each method runs an action in a span. A store without a tracer has no such object. */
export class StoreSpans {
  readonly #tracer: Tracer

  constructor(tracer: Tracer) {
    this.#tracer = tracer
  }

  /** Gives all attempts at a request one span, so that a handled error is not reported. */
  request<Result>(name: string, send: () => Promise<Result>): Promise<Result> {
    if (areRequestSpansSuppressed()) return send()
    const attributes = { 'db.system.name': 'kontiki', 'db.operation.name': name }
    const options = { kind: spanKinds.client, attributes }
    return inSpan(this.#tracer, `kontiki.store.${name}`, options, () => withoutRequestSpans(send))
  }

  /** The lock's name is a key, and often contains an id, so it is not reported. */
  lock<Result>(run: (onAcquired: () => void) => Promise<Result>): Promise<Result> {
    const options = { kind: spanKinds.internal, attributes: {} }
    return inSpan(this.#tracer, 'kontiki.lock', options, (span) => {
      const start = performance.now()
      return run(() => {
        span.setAttributes({ 'kontiki.lock.wait_seconds': (performance.now() - start) / 1000 })
      })
    })
  }

  /** Each run has its own trace. Otherwise the trace that called `every` would never end. */
  task<Result>(name: string, run: () => Promise<Result>): Promise<Result> {
    const attributes = { 'kontiki.task.name': name }
    const options = { kind: spanKinds.internal, attributes, root: true }
    return inSpan(this.#tracer, `kontiki.task ${name}`, options, run)
  }

  /** The kind is not `producer`, which OpenTelemetry reserves for spans stored in the message. */
  send<Result>(queue: string, add: (span: Span) => Promise<Result>): Promise<Result> {
    const attributes = { ...messaging('send', 'send'), 'messaging.destination.name': queue }
    return inSpan(this.#tracer, `send ${queue}`, { kind: spanKinds.client, attributes }, add)
  }

  /** Each attempt at a job has its own trace. */
  process<Result>(
    queue: string,
    attempt: number,
    run: (span: Span) => Promise<Result>,
  ): Promise<Result> {
    const attributes = {
      ...messaging('process', 'process'),
      'messaging.destination.name': queue,
      'kontiki.job.attempt': attempt,
    }
    const options = { kind: spanKinds.consumer, attributes, root: true }
    return inSpan(this.#tracer, `process ${queue}`, options, run)
  }

  /** The write has no span, because messages from several traces share it. */
  publish<Result>(channel: string, send: () => Promise<Result>): Promise<Result> {
    if (areRequestSpansSuppressed()) return send()
    const attributes = { ...messaging('publish', 'send'), 'messaging.destination.name': channel }
    const options = { kind: spanKinds.client, attributes }
    // A program can have a channel for each room, so the span's name omits the channel.
    return inSpan(this.#tracer, 'publish', options, () => withoutRequestSpans(send))
  }
}

function messaging(name: string, type: 'send' | 'process'): SpanAttributes {
  return {
    'messaging.system': 'kontiki',
    'messaging.operation.name': name,
    'messaging.operation.type': type,
  }
}
