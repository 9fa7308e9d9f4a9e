// Continues the trace of a request in the job that it adds. Kontiki stores no trace context, so
// these wrappers carry it in the job's input, which must be an object:
//
//   await addTraced(mails, { to: 'ada@example.com' })
//   mails.work(traced(sendMail))
//
// The spans inside `sendMail` then join the request's trace, on any instance. Kontiki's own span
// `process mails` stays in a separate trace, with a link. Jobs added without `addTraced` still run.
import { context, propagation, ROOT_CONTEXT, trace } from '@opentelemetry/api'

/** @typedef {import('kontiki').Queue<any, any>} Queue */

/**
 * @param {Queue} queue
 * @param {object} input
 * @param {Parameters<Queue['add']>[1]} [settings]
 */
export function addTraced(queue, input, settings) {
  const traceContext = {}
  propagation.inject(context.active(), traceContext)
  return queue.add({ ...input, traceContext }, settings)
}

/**
 * @template Run, Result
 * @param {(input: any, run: Run) => Result} handler
 * @returns {(input: any, run: Run) => Result}
 */
export function traced(handler) {
  return ({ traceContext = {}, ...input }, run) => {
    const requestContext = propagation.extract(ROOT_CONTEXT, traceContext)
    const requestSpan = trace.getSpanContext(requestContext)
    if (requestSpan === undefined) return handler(input, run)
    trace.getActiveSpan()?.addLink({ context: requestSpan })
    return context.with(requestContext, () => handler(input, run))
  }
}
