/** A group of the sweep: rows that share a setup, and run one after another. */
import type { Trial } from './trial.ts'

export interface Peer {
  readonly name: string
  /** Throws `MissingPeer` unless the peer can run. */
  readonly checkInstalled?: () => unknown
}

export interface SweepGroup {
  readonly name: string
  /** The `n` in the names of the rows, at the scale 1. */
  readonly size: number
  /** Each size is a multiple of this number, so that the rows can divide it. Default: 100. */
  readonly step?: number
  readonly peer?: Peer
  /** Throws `MissingPeer` if a tool is missing that Kontiki's side needs too. */
  readonly checkInstalled?: () => unknown
  /** Times the rows, on Kontiki or on the peer. */
  readonly measure: (trial: Trial, n: number) => Promise<void>
}

export function sizeOf({ size, step = 100 }: SweepGroup, scale: number): number {
  return step * Math.max(1, Math.round((size * scale) / step))
}
