/** Traces and metrics of a store's operations. */
import { OperationReporter, type Telemetry } from '../library/index.ts'
import type { StoreConnection } from './connection/connection.ts'

/** Makes a store report its requests instead of its commands, because calls share a command. */
export function reportStore(store: StoreConnection, telemetry: Telemetry | undefined): void {
  if (telemetry === undefined) return
  const reporter = new OperationReporter('kontiki.store', telemetry)
  store.put = reporter.around(store.put.bind(store), ({ kind }) => kind)
  store.propose = reporter.around(store.propose.bind(store), ({ kind }) => kind)
  store.increment = reporter.around(store.increment.bind(store), ({ kind }) => kind)
  store.reportShared = (kind, sent) => {
    const report = reporter.around(() => sent, String)
    report(kind).catch(() => {})
  }
  store.ask = reporter.around(store.ask.bind(store), ({ kind }) => kind)
}
