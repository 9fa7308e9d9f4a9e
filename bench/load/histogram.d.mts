/** The types of histogram.mjs. */

export class Histogram {
  readonly count: number
  readonly maxMs: number
  record(ms: number): void
  percentile(percent: number): number
}
