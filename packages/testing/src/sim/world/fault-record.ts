/**
 * The record of the injected faults. A check asks it whether it applies, and keeps no list of
 * faults itself: checks of safety ask `mayHaveLostData`, and deadlines count from `healthySince`.
 */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'

interface InjectedFault {
  readonly kind: string
  readonly losesData: boolean
  /** The first time at which `lasts` was false; Infinity until then. */
  endMs: Milliseconds
  readonly lasts: () => boolean
}

export class FaultRecord {
  readonly #clock: { readonly now: Milliseconds }
  /** The faults of each server or client, by its name. */
  readonly #faults = new Map<string, InjectedFault[]>()
  readonly #lasting = new Set<InjectedFault>()

  constructor(clock: { readonly now: Milliseconds }) {
    this.#clock = clock
  }

  /** Records a fault that delays or stops a process. Without `lasts`, it ends at once. */
  addOutage(name: string, kind: string, lasts: () => boolean = () => false): void {
    this.#add(name, { kind, lasts, losesData: false })
  }

  /** Records a fault that can destroy acknowledged data. Without `lasts`, it never ends. */
  addDamage(name: string, kind: string, lasts: () => boolean = () => true): void {
    this.#add(name, { kind, lasts, losesData: true })
  }

  /** Records the ends of faults. The simulation calls it after each event. */
  observe(): void {
    for (const fault of this.#lasting) {
      if (fault.lasts()) continue
      fault.endMs = this.#clock.now
      this.#lasting.delete(fault)
    }
  }

  /** Whether the disk of this server is damaged. */
  mayHaveLostData(name: string): boolean {
    return this.#of(name).some(({ losesData, endMs }) => losesData && endMs === Infinity)
  }

  /** Whether a process has had this kind of fault at any time since `sinceMs`. */
  has(name: string, kind: string, sinceMs: Milliseconds = this.#clock.now): boolean {
    return this.#of(name).some((fault) => fault.kind === kind && fault.endMs >= sinceMs)
  }

  /** Returns the end of the last outage of these processes, or Infinity while one lasts. */
  healthySince(...names: readonly string[]): Milliseconds {
    const outages = names.flatMap((name) => this.#of(name)).filter(({ losesData }) => !losesData)
    return outages.reduce((last, { endMs }) => Math.max(last, endMs), 0)
  }

  #add(name: string, given: Omit<InjectedFault, 'endMs'>): void {
    const fault = { ...given, endMs: Infinity }
    // No answer depends on an ended fault once the same kind has recurred.
    const kept = this.#of(name).filter((one) => one.kind !== fault.kind || one.endMs === Infinity)
    this.#faults.set(name, [...kept, fault])
    this.#lasting.add(fault)
  }

  #of(name: string): readonly InjectedFault[] {
    return this.#faults.get(name) ?? []
  }
}
