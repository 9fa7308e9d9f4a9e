/** What a real server adds to its status: the time of its syncs, and its certificate's expiry. */
import { X509Certificate } from 'node:crypto'
import type { Credentials } from '../../cluster/transport/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'

/** The status is read often, so the certificate's files are read at most once in this time. */
const certificateCacheMs = 60_000

export class Measurements {
  readonly #tls: Credentials | null
  #syncTotals = { count: 0, totalMs: 0 }
  #certificate: Pick<ServerStatus, 'certificateExpiresAt'> = {}
  #certificateReadAt = Number.NEGATIVE_INFINITY

  constructor(tls: Credentials | null) {
    this.#tls = tls
  }

  synced(durationMs: number): void {
    this.#syncTotals = {
      count: this.#syncTotals.count + 1,
      totalMs: this.#syncTotals.totalMs + durationMs,
    }
  }

  get status(): Pick<ServerStatus, 'syncs' | 'certificateExpiresAt'> {
    if (this.#tls !== null && performance.now() > this.#certificateReadAt + certificateCacheMs) {
      this.#certificateReadAt = performance.now()
      const { cert } = this.#tls.serverOptions
      const validTo = cert ? new X509Certificate(cert as string).validTo : null
      this.#certificate = validTo === null ? {} : { certificateExpiresAt: Date.parse(validTo) }
    }
    return { syncs: this.#syncTotals, ...this.#certificate }
  }
}
