/** Wraps the real storage and reports what is saved and what is acknowledged as durable. */
import type {
  Recovered,
  SaveBatch,
  Space,
  Storage,
} from 'kontiki/internal/consensus/ports/index.js'

interface StorageObserver {
  saving(batches: readonly SaveBatch[]): void
  /** Called before the server's own callback. */
  saved(batches: readonly SaveBatch[]): void
}

export class ObservedStorage implements Storage {
  readonly #storage: Storage
  readonly #recovered: Recovered
  readonly #observer: StorageObserver

  /** `recovered` is the result of `storage.recover()`, which the caller has already called. */
  constructor(storage: Storage, recovered: Recovered, observer: StorageObserver) {
    this.#storage = storage
    this.#recovered = recovered
    this.#observer = observer
  }

  get space(): Space | null {
    return this.#storage.space ?? null
  }

  recover(): Recovered {
    return this.#recovered
  }

  save(batches: readonly SaveBatch[], done: (error: Error | null) => void): void {
    this.#observer.saving(batches)
    this.#storage.save(batches, (error) => {
      if (error === null) this.#observer.saved(batches)
      done(error)
    })
  }

  close(closed?: (error: Error | null) => void): void {
    this.#storage.close(closed)
  }
}
