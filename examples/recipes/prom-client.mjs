// Reports Kontiki's metrics to prom-client's default registry, without OpenTelemetry:
//
//   const store = await openStore({ dataDir: 'data', telemetry: { meter } })
//
// `register.metrics()` then includes metrics such as `kontiki_server_can_serve`.
import { Gauge, Histogram } from 'prom-client'

/** @typedef {NonNullable<import('kontiki').Telemetry['meter']>} Meter */

const labelNames = [
  'db_system_name',
  'db_operation_name',
  'error_type',
  'kontiki_outcome',
  'kontiki_server_id',
  'queue',
  'state',
]

/** @param {string} name */
const rename = (name) => name.replaceAll('.', '_')

/** @param {Record<string, string>} attributes */
const labelsOf = (attributes) =>
  Object.fromEntries(Object.entries(attributes).map(([name, value]) => [rename(name), value]))

/** @type {Meter['createHistogram']} */
function createHistogram(name, { description, advice }) {
  const histogram = new Histogram({
    name: `${rename(name)}_seconds`,
    help: description,
    labelNames,
    buckets: advice?.explicitBucketBoundaries ?? [],
  })
  return { record: (seconds, attributes) => histogram.observe(labelsOf(attributes), seconds) }
}

/** @type {Meter['createObservableGauge']} */
function createGauge(name, { description }) {
  const callbacks = new Set()
  new Gauge({
    name: rename(name),
    help: description,
    labelNames,
    async collect() {
      this.reset()
      /** @type {(value: number, attributes: Record<string, string>) => void} */
      const observe = (value, attributes) => this.set(labelsOf(attributes), value)
      for (const callback of callbacks) await callback({ observe })
    },
  })
  return {
    addCallback: (callback) => callbacks.add(callback),
    removeCallback: (callback) => callbacks.delete(callback),
  }
}

/**
 * Several stores and databases can ask for the same metric, but prom-client accepts a name once.
 * @type {Record<string, any>}
 */
const instruments = {}

/** @type {Meter} */
export const meter = {
  createHistogram: (name, options) => (instruments[name] ??= createHistogram(name, options)),
  createObservableGauge: (name, options) => (instruments[name] ??= createGauge(name, options)),
}
