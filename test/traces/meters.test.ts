/** What a meter that a program has written itself receives. */
import { expect, test, vi } from 'vitest'
import {
  createDurations,
  OperationReporter,
} from '../../packages/kontiki/src/api/runtime/telemetry.ts'

/** Returns a meter that accepts each name only once, like prom-client. */
function strictMeter() {
  const record = vi.fn()
  const names = new Set<string>()
  function createHistogram(name: string) {
    if (names.has(name)) throw new Error(`${name} has already been registered`)
    names.add(name)
    return { record }
  }
  return { record, meter: { createHistogram, createObservableGauge: vi.fn() } }
}

test('two parts with the same metric share its histogram', async () => {
  const { record, meter } = strictMeter()
  for (const name of ['first', 'second']) {
    await new OperationReporter('kontiki', { meter }).run(name, async () => {})
  }
  expect(record).toHaveBeenCalledTimes(2)
})

test('a standard name that the program has taken stays with the program', () => {
  const { meter } = strictMeter()
  meter.createHistogram('db.client.operation.duration')
  expect(createDurations(meter, 'db.client.operation.duration')).toBeUndefined()
})
