/** Counts calls for the metrics of a program. */
import { Status } from './status.ts'

/** A histogram as in Prometheus. */
export interface Durations {
  /** How many calls took at most `bound` seconds. The last bound is Infinity. */
  readonly buckets: readonly { readonly bound: number; readonly count: number }[]
  /** The time of all calls together. */
  readonly seconds: number
}

/** The default buckets of Prometheus, which gRPC servers in Go use. */
const boundsSeconds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, Infinity]

/** The metrics of one method's calls: their number, statuses, bytes and durations. */
export class CallCounts {
  readonly kind: 'unary' | 'serverStreaming' | 'bidirectional'
  started = 0
  /** The number of calls that have ended, by the code of their status. */
  readonly ended: number[] = Object.values(Status).map(() => 0)
  /** The bytes of requests and of answers, each with its prefix of five bytes. */
  receivedBytes = 0
  sentBytes = 0
  readonly #buckets = boundsSeconds.map((bound) => ({ bound, count: 0 }))
  #seconds = 0

  constructor(method: object) {
    this.kind = Object.keys(method)[0] as CallCounts['kind']
  }

  /** How long the calls that have ended took. */
  get durations(): Durations {
    return { buckets: this.#buckets, seconds: this.#seconds }
  }

  /** Counts a new call. Returns its start time, to be passed to `end`. */
  start(): number {
    this.started += 1
    return performance.now()
  }

  end(code: Status, startMs: number): void {
    const seconds = (performance.now() - startMs) / 1000
    this.ended[code] = (this.ended[code] ?? 0) + 1
    this.#seconds += seconds
    for (const bucket of this.#buckets) if (seconds <= bucket.bound) bucket.count += 1
  }
}
