/**
 * Detects a port that is open to other hosts, or protected by a guessable secret. The server only
 * warns: if it refused or changed its settings, it could not reach the running members.
 */
import type { ServerStatus } from '../replica/index.ts'
import { type Credentials, plainAddress, type TcpListener } from '../transport/index.ts'
import { isLoopback } from './discovery-options.ts'

export interface SecurityWarning {
  readonly code: NonNullable<ServerStatus['securityWarning']>
  /** For the server's own log. The status has only the code, which does not describe a secret. */
  readonly text: string
}

export function securityWarningOf(
  { host, port }: Pick<TcpListener, 'host' | 'port'>,
  tls: Credentials | null,
  insecure: boolean | undefined,
): SecurityWarning | null {
  if (host === null) return null
  if (tls !== null && tls.secretWeaknesses.length > 0) {
    const text =
      `${tls.secretWeaknesses.join(', and ')}; any program that guesses it has full access. ` +
      'Use only the output of `openssl rand -hex 32`. A running cluster must change its secret ' +
      'in steps: see docs/operations/tls.md#replace-a-weak-secret'
    return { code: 'WEAK_SECRET', text }
  }
  const isProtected = tls?.serverOptions.requestCert === true
  if (isProtected || insecure === true || isLoopback(plainAddress(host))) return null
  const text =
    `any host that reaches port ${port} has full access, because neither secret nor tls is set ` +
    '(is an environment variable missing?). Set one of them on all members, or set insecure in ' +
    'a network that you trust: see docs/operations/tls.md#close-an-open-cluster'
  return { code: 'OPEN_PORT', text }
}
