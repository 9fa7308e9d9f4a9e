/**
 * Looks up host names for connections. libuv runs two calls of `getaddrinfo` at a time in a
 * process, and cannot cancel them. So two look-ups that wait for a name server would delay all
 * others, also those of the program. Therefore only one look-up runs in the pool. If it is slow,
 * connections use the last known address, and further names are looked up by `getent ahosts`.
 * Without `getent`, as on macOS and Windows, a name without a known address can wait for each slow
 * name.
 */
import { execFile } from 'node:child_process'
import dns, { type LookupAddress } from 'node:dns'
import { isIP, type LookupFunction } from 'node:net'
import { systemCode } from './errors.ts'

type Addresses = readonly LookupAddress[]

/** The two ways to query the system's resolver. */
interface Resolvers {
  /** Looks a name up with `dns.lookup`, in libuv's thread pool. */
  inPool(name: string): Promise<Addresses>
  /** Looks a name up in a child process. Resolves with no address after any failure. */
  inChildProcess(name: string): Promise<Addresses>
}

/** A DNS look-up counts as slow after this time. Callers then use the cached addresses, if any. */
export const slowLookupMs = 100

/** The size of the cache of host names. The oldest name is dropped first. */
const cacheSizeMax = 1000

interface HostNameEntry {
  /** The cached addresses; null before the first answer, and after the name has ceased to exist. */
  known: Addresses | null
  /** Whether the last look-up was slow. */
  wasSlow: boolean
  running: { readonly answer: Promise<Addresses>; readonly late: Promise<void> } | null
}

export class HostNames {
  readonly #resolvers: Resolvers
  readonly #names = new Map<string, HostNameEntry>()
  /** Resolves when all look-ups that were queued for the pool have ended. */
  #poolDrained: Promise<unknown> = Promise.resolve()

  constructor(resolvers: Resolvers) {
    this.#resolvers = resolvers
  }

  /** Resolves with the addresses of a name; with the last known ones if the look-up is slow. */
  addressesOf(host: string): Promise<Addresses> {
    const name = this.#names.get(host) ?? { known: null, wasSlow: false, running: null }
    this.#names.set(host, name)
    if (this.#names.size > cacheSizeMax)
      this.#names.delete(this.#names.keys().next().value as string)
    name.running ??= { answer: this.#refresh(host, name), late: slowLookupTimeout() }
    const { answer, late } = name.running
    return Promise.race([answer, late.then(() => name.known ?? answer)])
  }

  async #refresh(host: string, name: HostNameEntry): Promise<Addresses> {
    try {
      name.known = await this.#lookUp(host, name)
    } catch (error) {
      // The address of a removed name may belong to another host now.
      if (systemCode(error) === 'ENOTFOUND') name.known = null
      if (name.known === null) throw error
    } finally {
      name.running = null
    }
    return name.known
  }

  /** Looks up in the thread pool, one name at a time, or in a child process if the pool is slow. */
  async #lookUp(host: string, name: HostNameEntry): Promise<Addresses> {
    const timed = (lookup: Promise<Addresses>): Promise<Addresses> => {
      const start = performance.now()
      return lookup.finally(() => {
        name.wasSlow = performance.now() - start > slowLookupMs
      })
    }
    const inPool = (): Promise<Addresses> => timed(this.#resolvers.inPool(host))
    const early = name.wasSlow ? null : await this.#enqueueLookUp(inPool, slowLookupTimeout())
    if (early !== null) return early
    const addresses = await timed(this.#resolvers.inChildProcess(host))
    if (addresses.length > 0) return addresses
    if (name.wasSlow) throw Object.assign(new Error(`no answer for ${host}`), { code: 'EAI_AGAIN' })
    // Either the name does not exist, or the child process failed. `dns.lookup` shows which.
    return (await this.#enqueueLookUp(inPool)) as Addresses
  }

  /** Runs a look-up after the earlier ones. Resolves with null if `deadline` comes first. */
  #enqueueLookUp(
    lookUp: () => Promise<Addresses>,
    deadline?: Promise<void>,
  ): Promise<Addresses | null> {
    const before = this.#poolDrained
    const isFree = before.then(() => true)
    const answer = Promise.race(deadline === undefined ? [isFree] : [isFree, deadline]).then(
      (hasTurn) => (hasTurn === true ? lookUp() : null),
    )
    this.#poolDrained = Promise.allSettled([before, answer]).then(() => {})
    return answer
  }
}

/** Resolves after `slowLookupMs` and one more turn, so that answers that have arrived are read. */
function slowLookupTimeout(): Promise<void> {
  return new Promise((resolve) => setTimeout(() => setImmediate(resolve), slowLookupMs).unref())
}

const systemHostNames = new HostNames({
  inPool: (name) =>
    new Promise((resolve, reject) => {
      const hints = process.platform === 'win32' ? 0 : dns.ADDRCONFIG
      dns.lookup(name, { all: true, hints }, (error, found) => {
        return error ? reject(error) : resolve(found)
      })
    }),
  inChildProcess: (name) =>
    new Promise<Addresses>((resolve) => {
      if (process.platform !== 'linux' || name.startsWith('-')) return resolve([])
      execFile('getent', ['ahosts', name], (_, output) => resolve(addressesIn(output)))
    }).catch(() => []),
})

/** Returns the addresses in the output of `getent ahosts`, which repeats each on several lines. */
export function addressesIn(output: string): Addresses {
  return [...new Set(output.match(/^\S+/gm))]
    .map((address) => ({ address, family: isIP(address) }))
    .filter(({ family }) => family !== 0)
}

/** The option `lookup` of `net.connect` and `tls.connect`. */
export const lookup: LookupFunction = (host, { all }, done) => {
  systemHostNames.addressesOf(host).then(
    (addresses) => {
      const { address, family } = addresses[0] as LookupAddress
      return all === true ? done(null, [...addresses]) : done(null, address, family)
    },
    (error: Error) => done(error, []),
  )
}
