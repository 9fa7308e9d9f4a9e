/**
 * Chooses the address that an instance reports for itself, if its settings leave that open. The
 * first choice is a guess. The instance keeps an address once other instances reach it there, and
 * tries its next address if they cannot.
 */
import type { Milliseconds } from '../../consensus/raft/index.ts'
import type { Reachability } from './messages.ts'

/** An instance drops its own address after others have failed to reach it for this long. */
const unreachableMaxMs: Milliseconds = 4000

interface OwnAddressParts {
  readonly now: () => Milliseconds
  readonly current: () => string
  /** Returns the addresses of this host, the most likely first. */
  readonly candidates: () => readonly string[]
  readonly moveTo: (address: string, why: string) => void
}

export class OwnAddress {
  readonly #parts: OwnAddressParts
  /** The most likely address after the last look-up. */
  #bestCandidate: string | null = null
  #wasListed = false
  #wasReached = false
  #failingSince: Milliseconds | null = null

  constructor(parts: OwnAddressParts) {
    this.#parts = parts
  }

  /** Switches to a better own address after a look-up, for example once DNS lists this instance. */
  lookedUp(listed: readonly string[]): void {
    const [best] = this.#parts.candidates()
    if (best === undefined) return
    const isListed = listed.includes(best)
    this.#wasListed ||= listed.includes(this.#parts.current())
    const isBetter = !this.#wasListed && (isListed || !this.#wasReached)
    // Switch only to a new best candidate, so that an unreachable address is not chosen again.
    if (isBetter && best !== this.#bestCandidate) {
      this.#switchTo(best, isListed ? 'discover lists it' : 'it is nearest to the listed addresses')
      this.#wasListed = isListed
    }
    this.#bestCandidate = best
  }

  /** Handles another instance's report on whether it reaches this instance's address. */
  reported({ address, isReached }: Reachability): void {
    if (address !== this.#parts.current()) return
    const now = this.#parts.now()
    this.#wasReached ||= isReached
    this.#failingSince = isReached ? null : (this.#failingSince ?? now)
    if (this.#failingSince === null || now - this.#failingSince < unreachableMaxMs) return
    const candidates = this.#parts.candidates()
    const next = candidates[(candidates.indexOf(address) + 1) % candidates.length]
    if (next !== undefined) this.#switchTo(next, `the others do not reach it at ${address}`)
  }

  #switchTo(address: string, why: string): void {
    if (address === this.#parts.current()) return
    this.#wasListed = false
    this.#wasReached = false
    this.#failingSince = null
    this.#parts.moveTo(address, why)
  }
}
