/**
 * Resolves the name in `discover`. The system's resolver takes precedence, as for every other
 * program on the host. The name servers are also queried directly, because the system's resolver
 * returns no SRV records, and does not report which search domain has completed a name.
 */
import dns, { type LookupAddress } from 'node:dns'
import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { formatAddress, lookup, systemCode } from '../../cluster/transport/index.ts'

interface DnsTarget {
  /** The DNS server to query; undefined for the system's DNS servers. */
  readonly server: string | undefined
  readonly name: string
  /** The port of all instances; null if SRV records supply the ports. */
  readonly port: number | null
}

interface DnsResult {
  readonly addresses: readonly string[]
  /** The name with its search domain; null unless a DNS server has returned records for it. */
  readonly fullName: string | null
}

/** Once the system's resolver or the direct query has succeeded, how long to await the other. */
const slowerResolverGraceMs = 2000

export async function resolveTarget({ server, name, port }: DnsTarget): Promise<DnsResult> {
  const resolver = new dns.promises.Resolver({ timeout: 1000, tries: 2 })
  resolver.setServers(server ? [server] : dns.getServers())
  const names = server ? [name] : searchNames(name, readResolverConfig(), process.env, hostname())
  try {
    if (port !== null) {
      const { found, fullName } = await findHosts(name, names, resolver, !server)
      return { addresses: found.map((host) => formatAddress(host, port)), fullName }
    }
    const { found, fullName } = await queryFirstMatch(names, (one) =>
      orNoRecords(resolver.resolveSrv(one)),
    )
    // The target '.' means that the service is not available (RFC 2782).
    const targets = found.filter((target) => target.name !== '' && target.name !== '.')
    const addresses = targets.map(async (target) => {
      const direct = await queryHosts(target.name, resolver).catch((error) => {
        // Without an explicit DNS server, fall back on the system's resolver and its hosts file.
        if (server) throw error
        return []
      })
      const hosts = direct.length > 0 || server ? direct : await systemHosts(target.name)
      return hosts.map((host) => formatAddress(host, target.port))
    })
    return { addresses: (await Promise.all(addresses)).flat(), fullName }
  } finally {
    resolver.cancel()
  }
}

interface SearchResult<Item> {
  readonly found: readonly Item[]
  readonly fullName: string | null
}

const notFound: SearchResult<never> = { found: [], fullName: null }

async function findHosts(
  name: string,
  names: readonly string[],
  resolver: dns.promises.Resolver,
  asksSystem: boolean,
): Promise<SearchResult<string>> {
  if (isIP(name) !== 0) return { found: [name], fullName: null }
  const direct = queryFirstMatch(name === 'localhost' ? [] : names, (one) =>
    queryHosts(one, resolver),
  )
  if (!asksSystem) return direct
  const system = systemHosts(name).then((found) => ({ found, fullName: null }))
  const graceIsOver = new Promise<SearchResult<string>>((resolve) => {
    const begin = ({ found }: SearchResult<string>): void => {
      if (found.length > 0) setTimeout(resolve, slowerResolverGraceMs, notFound).unref()
    }
    for (const answer of [direct, system]) answer.then(begin, () => {})
  })
  const inTime = (answer: Promise<SearchResult<string>>): Promise<SearchResult<string>> => {
    return Promise.race([answer.catch(() => notFound), graceIsOver])
  }
  const [fromServers, fromSystem] = await Promise.all([inTime(direct), inTime(system)])
  if (fromSystem.found.length === 0) return fromServers.found.length > 0 ? fromServers : system
  // Merge overlapping answers: the system's may be stale, or list only this Docker container.
  const agrees = fromServers.found.some((host) => fromSystem.found.includes(host))
  const found = [...new Set([...(agrees ? fromServers.found : []), ...fromSystem.found])]
  return { found, fullName: agrees ? fromServers.fullName : null }
}

/** Returns the records of the first name that has some. Like glibc, it continues after SERVFAIL. */
async function queryFirstMatch<Item>(
  names: readonly string[],
  query: (name: string) => Promise<Item[]>,
): Promise<SearchResult<Item>> {
  let failure: unknown = null
  for (const fullName of names) {
    try {
      const found = await query(fullName)
      if (found.length > 0) return { found, fullName }
    } catch (error) {
      failure ??= error
      if (!['ESERVFAIL', 'EREFUSED'].includes(systemCode(error))) break
    }
  }
  if (failure !== null) throw failure
  return notFound
}

/** Queries the A and AAAA records of a full name. */
async function queryHosts(name: string, resolver: dns.promises.Resolver): Promise<string[]> {
  if (isIP(name) !== 0) return [name]
  const queries = name === 'localhost' ? [] : [resolver.resolve4(name), resolver.resolve6(name)]
  const answers = await Promise.allSettled(queries.map(orNoRecords))
  const hosts = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))
  const failure = answers.find((answer) => answer.status === 'rejected')
  if (hosts.length === 0 && failure !== undefined) throw failure.reason
  return hosts
}

function systemHosts(name: string): Promise<string[]> {
  const answer = new Promise<string[]>((resolve, reject) => {
    lookup(name, { all: true }, (error, found) => {
      if (error) reject(error)
      else resolve((found as LookupAddress[]).map(({ address }) => address))
    })
  })
  return orNoRecords(answer)
}

/** Turns the errors for "no records" into an empty list. Other DNS errors are rethrown. */
function orNoRecords<Item>(answer: Promise<Item[]>): Promise<Item[]> {
  return answer.catch((error: unknown) => {
    if (['ENOTFOUND', 'ENODATA'].includes(systemCode(error))) return []
    throw error
  })
}

/** Returns '' on a system without the file, such as Windows. */
function readResolverConfig(): string {
  try {
    return readFileSync('/etc/resolv.conf', 'utf8')
  } catch {
    return ''
  }
}

/** Returns the full names to try for a name, in the order that resolv.conf(5) defines. */
export function searchNames(
  name: string,
  config: string,
  { LOCALDOMAIN, RES_OPTIONS = '' }: NodeJS.ProcessEnv,
  ownHost: string,
): string[] {
  if (name.endsWith('.')) return [name]
  const valuesOf = (keyword: RegExp): string[] => {
    return [...config.matchAll(keyword)].map(([, value]) => value as string)
  }
  const listed = LOCALDOMAIN ?? valuesOf(/^(?:search|domain)[ \t]+(.*)/gm).at(-1)
  const words = (listed ?? /\.(.*)/.exec(ownHost)?.[1] ?? '').split(/\s+/)
  const domains = words.filter((word) => /^[\w-]+(\.[\w-]+)*\.?$/.test(word))
  const options = [...valuesOf(/^options[ \t]+(.*)/gm), RES_OPTIONS].join(' ')
  const ndots = Number([...options.matchAll(/\bndots:(\d+)/g)].at(-1)?.[1] ?? 1)
  const completed = domains.map((domain) => `${name}.${domain}`)
  return name.split('.').length > ndots ? [name, ...completed] : [...completed, name]
}
