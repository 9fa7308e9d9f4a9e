/** Traces and metrics of a store's operations, and the metrics of its queues. */

import { onAbort } from '../../api/calls/index.ts'
import {
  type KontikiServer,
  OperationReporter,
  reportGauges,
  type Telemetry,
} from '../../api/runtime/index.ts'
import { type StoreConnection, StoreSpans } from '../connection/index.ts'
import { type QueueSurvey, queueGauges, type StoreReader, surveyQueues } from '../queues/index.ts'

/** Adds telemetry to each call of a store, and not to each command, which batched calls share. */
export function addStoreTelemetry(store: StoreConnection, telemetry: Telemetry | undefined): void {
  if (telemetry === undefined) return
  const reporter = new OperationReporter('kontiki.store', telemetry)
  const { writes } = store
  writes.put = reporter.around(writes.put.bind(writes), ({ kind }) => kind)
  store.propose = reporter.around(store.propose.bind(store), ({ kind }) => kind)
  writes.increment = reporter.around(writes.increment.bind(writes), ({ kind }) => kind)
  store.traceBatched = (kind, sent) => {
    const report = reporter.around(() => sent, String)
    report(kind).catch(() => {})
  }
  store.ask = reporter.around(store.ask.bind(store), ({ kind }) => kind)
  store.telemetry = telemetry
  if (telemetry.tracer === undefined) return
  store.spans = new StoreSpans(telemetry.tracer)
}

/** Adds gauges for the size of a member's store. */
export function addSizeMetrics(server: KontikiServer, { meter }: Telemetry = {}): void {
  if (meter === undefined) return
  reportGauges(server, meter, 'kontiki.store', {
    bytes: ['Size of the store, with its history', ({ machine }) => machine.bytes ?? 0],
    history_bytes: ['Size of the history', ({ machine }) => machine.historyBytes ?? 0],
    quota_bytes: ['Maximum size of the store', ({ machine }) => machine.quotaBytes ?? 0],
    is_full: ['1 if the store has reached its quota', ({ machine }) => machine.isFull === true],
  })
}

/** Adds gauges for the queues. They read the local replica, and only when metrics are collected. */
export function addQueueMetrics(member: StoreConnection, { meter }: Telemetry = {}): void {
  if (meter === undefined) return
  const reader: StoreReader = {
    runtime: member.runtime,
    ask: (query) => member.askQuietly(query, { consistency: 'stale' }),
  }
  // The gauges of one collection share a survey. If that fails, they have no values.
  let survey: Promise<QueueSurvey | null> | null = null
  for (const [name, { description, samples }] of Object.entries(queueGauges)) {
    const gauge = meter.createObservableGauge(`kontiki.queue.${name}`, { description })
    const observe: Parameters<typeof gauge.addCallback>[0] = async (to) => {
      survey ??= surveyQueues(reader).catch(() => null)
      const found = await survey
      survey = null
      for (const [labels, value] of found ? samples(found) : []) to.observe(value, labels)
    }
    gauge.addCallback(observe)
    onAbort(member.closed, () => gauge.removeCallback(observe))
  }
}
