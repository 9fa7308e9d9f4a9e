/**
 * Calls that last as long as their client wants: watches, renewals of leases, and the wait for a
 * lock. A member that stops ends them at once, so that their clients continue with another one.
 */
import { type Call, type Method, Status } from '@kontiki/grpc'
import type { Methods } from './services/backend.ts'
import { etcdError } from './services/errors.ts'

const endlessMethods = /\/(Watch|LeaseKeepAlive|Lock|Campaign|Observe)$/

type Handler = (...parts: [Uint8Array, Call] | [Call]) => unknown

const serverStoppedError = (): Error => etcdError(Status.UNAVAILABLE, 'server stopped')

export class LongLivedCalls {
  readonly #running = new Set<(error: Error) => void>()
  #hasEnded = false

  /** Returns the same methods, wrapped so that {@link end} ends the endless calls. */
  track(methods: Methods): Methods {
    const entries = Object.entries(methods).map(([path, method]) => {
      if (!endlessMethods.test(path)) return [path, method]
      const [kind, handle] = Object.entries(method)[0] as [string, Handler]
      const tracked: Handler = (...parts) => this.#run(() => handle(...parts))
      return [path, { [kind]: tracked } as unknown as Method]
    })
    return Object.fromEntries(entries)
  }

  /** Ends the running calls, and refuses later ones. */
  end(): void {
    this.#hasEnded = true
    for (const end of this.#running) end(serverStoppedError())
  }

  #run(handle: () => unknown): Promise<unknown> {
    if (this.#hasEnded) throw serverStoppedError()
    const result = Promise.resolve(handle())
    return new Promise((resolve, reject) => {
      this.#running.add(reject)
      void result.then(resolve, reject).finally(() => this.#running.delete(reject))
    })
  }
}
