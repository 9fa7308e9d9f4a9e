/**
 * Traces and metrics for OpenTelemetry. The types describe the parts of its API that are called, so
 * the library does not depend on it. Only objects with the setting `telemetry` get wrapped methods,
 * so all other objects run none of this code.
 */
import { checkNames, OptionError } from '../../base/options.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { KontikiServer } from './kontiki-server.ts'
import { whyUnhealthy } from './readiness.ts'
import {
  areRequestSpansSuppressed,
  enableSpanSuppression,
  errorAttributes,
  markFailed,
  spanKinds,
} from './spans.ts'

/**
 * Where a server, a client or a store reports its operations: any objects with the methods of
 * OpenTelemetry's tracer and meter, which must not throw. See docs/reference/monitoring.md.
 */
export interface Telemetry {
  /** Receives a span for each operation: `trace.getTracer('kontiki')`. */
  readonly tracer?: TelemetryTracer | undefined
  /** Receives durations, and the state of a server: `metrics.getMeter('kontiki')`. */
  readonly meter?: TelemetryMeter | undefined
}

type Attributes = Record<string, string>

interface TelemetryTracer {
  startSpan(
    name: string,
    options: { kind: number; attributes: Attributes },
  ): {
    setAttributes(attributes: Attributes): unknown
    setStatus(status: { code: number }): unknown
    end(): void
  }
}

interface InstrumentOptions {
  readonly description: string
  readonly unit?: string
  readonly advice?: { explicitBucketBoundaries: number[] }
}

type GaugeCallback = (result: { observe(value: number, attributes: Attributes): void }) => void

interface TelemetryMeter {
  createHistogram(
    name: string,
    options: InstrumentOptions,
  ): { record(value: number, attributes: Attributes): void }
  createObservableGauge(
    name: string,
    options: InstrumentOptions,
  ): {
    addCallback(callback: GaugeCallback): void
    removeCallback(callback: GaugeCallback): void
  }
}

type Histogram = ReturnType<TelemetryMeter['createHistogram']>

/** Histogram buckets from 0.25 ms to 8 s. OpenTelemetry's default buckets suit milliseconds. */
const secondsBuckets = {
  unit: 's',
  advice: { explicitBucketBoundaries: Array.from({ length: 16 }, (_, i) => 2 ** i / 4000) },
}

/** Throws an {@link OptionError} if the setting is invalid. */
export function checkTelemetry(telemetry: Telemetry = {}): void {
  checkNames('telemetry', telemetry, ['tracer', 'meter'])
  const { tracer, meter } = telemetry
  if (tracer !== undefined && typeof tracer?.startSpan !== 'function') {
    throw new OptionError('tracer', "must be a tracer, such as trace.getTracer('kontiki')")
  }
  const methods = [meter?.createHistogram, meter?.createObservableGauge]
  if (meter !== undefined && methods.some((method) => typeof method !== 'function')) {
    throw new OptionError('meter', "must be a meter, such as metrics.getMeter('kontiki')")
  }
}

const durationsByMeter = new WeakMap<TelemetryMeter, Map<string, Histogram>>()

/**
 * Returns a histogram of the durations of operations, in seconds. A meter on prom-client refuses a
 * name that is taken, which must not stop the program. Kontiki's parts then share their first
 * histogram. If the program itself has the name, the result is undefined.
 */
export function createDurations(
  meter: TelemetryMeter,
  name: string,
  description = 'Time from the call of an operation to its end',
): Histogram | undefined {
  const known = durationsByMeter.get(meter) ?? new Map<string, Histogram>()
  try {
    const histogram = meter.createHistogram(name, { description, ...secondsBuckets })
    durationsByMeter.set(meter, known.set(name, histogram))
  } catch (error) {
    if (!known.has(name) && name.startsWith('kontiki.')) throw error
  }
  return known.get(name)
}

/* Operations. Their arguments and error messages can be secret, and are not reported. */

type Send<Request, Settings, Result> = (request: Request, settings?: Settings) => Promise<Result>

export class OperationReporter {
  readonly telemetry: Telemetry
  readonly #prefix: string
  readonly #durations: Histogram | undefined

  constructor(prefix: string, { tracer, meter }: Telemetry) {
    this.telemetry = { tracer, meter }
    this.#prefix = prefix
    this.#durations = meter && createDurations(meter, `${prefix}.operation.duration`)
    if (tracer !== undefined) enableSpanSuppression()
  }

  /** Returns a function that does the same as `send`, and reports each call. */
  around<Request, Settings, Result>(
    send: Send<Request, Settings, Result>,
    nameOf: (request: NoInfer<Request>) => string,
  ): Send<Request, Settings, Result> {
    return (request, settings) => this.run(nameOf(request), () => send(request, settings))
  }

  /** Runs an operation, and reports it. Only its span gets the `details`. */
  async run<Result>(
    name: string,
    operation: () => Promise<Result>,
    details?: Attributes,
  ): Promise<Result> {
    let attributes: Attributes = { 'db.system.name': 'kontiki', 'db.operation.name': name }
    const tracer = areRequestSpansSuppressed() ? undefined : this.telemetry.tracer
    const span = tracer?.startSpan(`${this.#prefix}.${name}`, {
      kind: spanKinds.client,
      attributes: { ...attributes, ...details },
    })
    const start = performance.now()
    try {
      return await operation()
    } catch (error) {
      attributes = { ...attributes, ...errorAttributes(error) }
      if (span !== undefined) markFailed(span, attributes)
      throw error
    } finally {
      span?.end()
      this.#durations?.record((performance.now() - start) / 1000, attributes)
    }
  }
}

type Requests = Pick<KontikiServer, 'propose' | 'query'>

/** How a state machine's calls are reported. */
export interface Reporting {
  readonly reporter: OperationReporter
  /** Further attributes of each span. */
  readonly details: Attributes
  /**
   * The methods that report nothing. A state machine's call uses them and reports itself, because
   * it can need several requests, and a successful request can return a refusal.
   */
  readonly unreported: Requests
}

/** The reporting of each server, client or object with raw calls that has telemetry. */
export const reportings: WeakMap<object, Reporting> = new WeakMap()

/** Makes a client or a server report its commands and queries. */
export function reportOperations(target: Requests, telemetry: Telemetry | undefined): void {
  if (telemetry === undefined) return
  const reporter = new OperationReporter('kontiki', telemetry)
  const unreported = { propose: target.propose.bind(target), query: target.query.bind(target) }
  reportings.set(target, { reporter, details: {}, unreported })
  target.propose = reporter.around(unreported.propose, () => 'propose')
  target.query = reporter.around(unreported.query, () => 'query')
}

/* The state of a server. */

type Gauges = Record<string, readonly [string, (status: ServerStatus) => unknown]>

const serverGauges: Gauges = {
  has_leader: ['1 if a leader is known', ({ leaderId }) => leaderId !== null],
  is_leader: ['1 on the leader', ({ role }) => role === 'leader'],
  term: ['The current term', ({ term }) => term],
  commit_index: ['Index of the last committed entry', ({ commitIndex }) => commitIndex],
  last_applied: ['Index of the last applied entry', ({ lastApplied }) => lastApplied],
  commands_waiting: ['Commands without an answer', ({ requestsWaiting }) => requestsWaiting],
  queries_waiting: ['Queries without an answer', ({ queriesWaiting }) => queriesWaiting],
  disk_is_full: ['1 if the disk has no space', ({ disk }) => disk === 'full'],
  disk_is_stalled: ['1 if the disk completes no write', ({ disk }) => disk === 'silent'],
}

/** Makes a server report its state and the speed of its disk, until it is closed. */
export function reportServer(
  server: KontikiServer,
  { meter }: Telemetry = {},
  canServe = (status: ServerStatus): boolean => whyUnhealthy(status) === null,
): void {
  if (meter === undefined) return
  const attributes = { 'kontiki.server.id': server.id }
  const options = { description: 'Time to write and sync the log', ...secondsBuckets }
  const saves = meter.createHistogram('kontiki.server.save.duration', options)
  server.on('saved', ({ durationMs }) => saves.record(durationMs / 1000, attributes))
  const health: Gauges = { can_serve: ['1 if the server can serve requests', canServe] }
  reportGauges(server, meter, 'kontiki.server', { ...health, ...serverGauges })
}

/** Reports values of a server's status, until the server is closed. */
export function reportGauges(
  server: KontikiServer,
  meter: TelemetryMeter,
  prefix: string,
  gauges: Gauges,
): void {
  const attributes = { 'kontiki.server.id': server.id }
  for (const [name, [description, read]] of Object.entries(gauges)) {
    const gauge = meter.createObservableGauge(`${prefix}.${name}`, { description })
    const observe: GaugeCallback = (to) => to.observe(Number(read(server.status())), attributes)
    gauge.addCallback(observe)
    server.on('closed', () => gauge.removeCallback(observe))
  }
}
