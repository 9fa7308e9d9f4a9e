/** Applies the library's rule for ports to the flags of `kontiki serve` and `kontiki sql`. */

import { credentialsOf } from 'kontiki/internal/api/settings/index.js'
import { type HostAndPort, hostAndPort } from 'kontiki/internal/base/server-address.js'
import { checkPort, clusterPort } from 'kontiki/internal/cluster/transport/index.js'
import type { ServeSettings } from './settings.ts'
import { type Tokens, tokenVariable } from './sql-tokens.ts'

const clusterFlags = {
  credential: 'KONTIKI_SECRET',
  alternative: '--tls',
  tls: 'KONTIKI_SECRET or --tls',
  insecure: '--insecure',
}

/**
 * Throws unless all ports of a server may open. `native` is the address of its own port, or ''
 * for all addresses. The port for metrics and probes is exempt: it serves no keys, values or rows.
 */
export function checkServerPorts(settings: ServeSettings, native: string): void {
  const { etcdListen = 'off', page, sqlListen, sqlTokens, insecure } = settings
  const tls = credentialsOf(settings.tls)
  const ofEtcd = etcdListen.split(',').flatMap((address) => hostAndPort(address, 0) ?? [])
  for (const address of [hostAndPort(native, 0) ?? { host: '', port: 0 }, ...ofEtcd]) {
    checkPort(clusterPort(address, tls), clusterFlags, insecure)
  }
  if (page !== undefined) {
    // The console generates a token of its own. With `--auto-tls`, an impostor could intercept it.
    const port = clusterPort(hostAndPort(page, 0) as HostAndPort, tls)
    const lacksTls = !port.hasCredential
    checkPort({ ...port, hasCredential: true, lacksTls }, clusterFlags, insecure)
  }
  if (sqlListen !== undefined && sqlTokens !== undefined) {
    const { sqlCertFile: certFile } = settings
    const flags = { listen: sqlListen, certFile, clusterHasTls: tls !== null, insecure }
    checkSqlPort(flags, sqlTokens, '--sql-cert-file')
  }
}

export interface SqlPortFlags {
  readonly listen: HostAndPort
  readonly certFile?: string | undefined
  readonly clusterHasTls: boolean
  readonly insecure?: boolean | undefined
}

/**
 * Throws unless a port for libSQL's clients may open. Such a port always has a token, and needs TLS
 * only if the cluster has it.
 */
export function checkSqlPort(flags: SqlPortFlags, { weak }: Tokens, certFlag: string): void {
  const lacksTls = flags.clusterHasTls && flags.certFile === undefined
  const weaknesses = weak === null ? [] : [`it ${weak.reason}`]
  checkPort(
    { address: flags.listen, hasCredential: true, weaknesses, lacksTls },
    { credential: weak?.variable ?? tokenVariable, tls: certFlag, insecure: '--insecure' },
    flags.insecure,
  )
}
