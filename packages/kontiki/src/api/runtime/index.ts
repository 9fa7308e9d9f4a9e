/**
 * What Node.js adds to servers and clients: timers, async contexts, DNS, events and telemetry. The
 * parts that also run in a browser are in api/calls.
 */
export { bindAsyncContext, outsideCallbacks, runningCallback } from './async-context.ts'
export { realClock, timerMsMax, waitAtMost } from './clock.ts'
export { closeOnError } from './close-on-error.ts'
export { EventLoopWatch, watchEventLoop } from './event-loop.ts'
export type { KontikiServer } from './kontiki-server.ts'
export { type AddressSource, addressSource, type DiscoverSetting } from './look-up.ts'
export { Operations } from './operations.ts'
export { createPacer, paceMethods } from './pacing.ts'
export { packageFile } from './package-file.ts'
export {
  type CloseStep,
  closeSteps,
  type Health,
  missingVoterMsOf,
  type Preparation,
  type ReadySettings,
  readyOptions,
  readySteps,
  whyUnhealthy,
} from './readiness.ts'
export { makeRandom } from './seeds.ts'
export { ServerEmitter } from './server-events.ts'
export { SilenceDetector } from './silence.ts'
export {
  areRequestSpansSuppressed,
  errorAttributes,
  inSpan,
  markFailed,
  type Span,
  type SpanAttributes,
  spanKinds,
  startActiveSpan,
  type Tracer,
  withoutRequestSpans,
  withRequestSpans,
} from './spans.ts'
export {
  checkTelemetry,
  createDurations,
  OperationReporter,
  type Reporting,
  reportGauges,
  reportings,
  reportOperations,
  reportServer,
  type Telemetry,
} from './telemetry.ts'
