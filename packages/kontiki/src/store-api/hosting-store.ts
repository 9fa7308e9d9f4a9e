import { MigratingStore } from '../key-value/index.ts'
import type { DiskRunner, Runnable } from '../state-machine/index.ts'
import { StoreRouter } from './store-router.ts'

export { guestMark, guestPrefix } from './store-router.ts'

/** A store together with the router that a server runs in its place. */
export class HostingStore extends MigratingStore {
  readonly router: StoreRouter

  constructor(guests: ReadonlyMap<string, Runnable>) {
    super()
    this.router = new StoreRouter(this, guests)
  }

  diskRunners(): ReadonlyMap<string, DiskRunner> {
    return this.router.diskRunners()
  }
}
