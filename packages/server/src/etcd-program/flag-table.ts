/** The flags that `kontiki-etcd` accepts, and its help. Ignored flags are only listed by name. */

/** One flag. A switch has no placeholder. Parentheses in `help` describe a computed default. */
type Row = readonly [placeholder: string, help: string, defaultValue?: string]

const generalRows = {
  name: ['NAME', 'name of this server in --initial-cluster', 'default'],
  'data-dir': ['PATH', 'directory for the data of this server alone (NAME.etcd)'],
  'listen-client-urls': [
    'URL,...',
    'where clients connect, also unix://PATH',
    'http://localhost:2379',
  ],
  'listen-client-http-urls': ['URL,...', 'serve HTTP only here, and only gRPC at the URLs above'],
  'advertise-client-urls': ['URL,...', 'how clients reach this server (the same)'],
  'listen-peer-urls': ['URL', 'where the other servers connect', 'http://localhost:2380'],
  'initial-advertise-peer-urls': [
    'URL',
    'how the other servers reach this one',
    'http://localhost:2380',
  ],
  'initial-cluster': ['NAME=URL,...', 'all servers, for the first start (this server alone)'],
  'initial-cluster-state': ['STATE', 'new, or existing after etcdctl member add', 'new'],
  'force-new-cluster': ['', 'continue with the data as the only member'],
  'wal-dir': ['PATH', 'the write-ahead log of etcd, for the import (in --data-dir)'],
  'strict-reconfig-check': ['', 'refuse changes of the members while too few run', 'true'],
  'max-learners': ['NUMBER', 'the largest number of learners', '1'],
  'heartbeat-interval': ['MS', 'interval between heartbeats of the leader', '100'],
  'election-timeout': ['MS', 'time without a leader until an election', '1000'],
  'initial-election-tick-advance': [
    '',
    'after a start, shorten the first election timeout',
    'true',
  ],
  'auto-compaction-retention': [
    'TIME',
    'how long the history is kept; 0 keeps all (default: until the store is full)',
  ],
  'auto-compaction-mode': [
    'MODE',
    'periodic, or revision if the retention counts those',
    'periodic',
  ],
  'quota-backend-bytes': [
    'NUMBER',
    'the largest size of the store (2 GiB, or less with little memory)',
  ],
  'corrupt-check-time': ['TIME', 'how often the members compare their hashes; 0 never', '0'],
  'initial-corrupt-check': ['', 'compare them after the start'],
  'compact-hash-check-enabled': ['', 'compare them at the following interval'],
  'compact-hash-check-time': ['TIME', 'that interval', '1m'],
  'enable-lease-checkpoint': ['', 'leases keep their remaining time under a new leader'],
  'enable-lease-checkpoint-persist': ['', 'the same'],
  'max-request-bytes': ['NUMBER', 'the longest request', '1572864'],
  'max-txn-ops': ['NUMBER', 'the largest number of operations in a transaction', '128'],
  'max-concurrent-streams': [
    'NUMBER',
    'calls at a time on a connection (65536), and of all JSON clients',
  ],
  'clients-max': ['NUMBER', 'connections of clients; not a flag of etcd (4096)'],
  'clients-per-address': ['NUMBER', 'those from one address; not a flag of etcd (three quarters)'],
  'grpc-keepalive-interval': ['TIME', 'ping a client that is silent for this long; 0 never', '2m'],
  'enable-grpc-gateway': ['', 'serve the API as JSON over HTTP too', 'true'],
  'host-whitelist': ['HOST,...', 'the hosts that requests over HTTP without TLS may name', '*'],
  cors: ['ORIGIN,...', 'the web pages that may read health and metrics', '*'],
  'listen-metrics-urls': ['URL,...', 'further addresses for metrics and health checks'],
  'watch-progress-notify-interval': ['TIME', 'how often idle watches report their progress', '10m'],
  'auth-token-ttl': ['SECONDS', 'how long an unused token stays valid', '300'],
  'auth-token': ['TYPE', 'simple, or jwt,OPTIONS for tokens that expire after its ttl', 'simple'],
  'feature-gates': ['NAME=BOOL,...', 'another form of some switches, such as SetMemberLocalAddr'],
  'bcrypt-cost': ['NUMBER', 'store new passwords with bcrypt, as etcd does (scrypt)'],
  'log-format': ['FORMAT', 'console or json', 'console'],
  'log-outputs': ['TARGET,...', 'stderr, stdout or files, which are not rotated', 'stderr'],
  'log-level': ['LEVEL', 'info, warn or error; other levels are the nearest of these', 'info'],
} as const

export type GeneralFlag = keyof typeof generalRows

/** The flags that `kontiki-etcd` implements, except those for TLS. */
export const generalFlags: Readonly<Record<GeneralFlag, Row>> = generalRows

/** Flags that select what the program does. */
const programFlags: Readonly<Record<string, Row>> = {
  'config-file': ['PATH', 'a file in YAML, in place of all other flags and variables'],
  version: ['', 'print the version'],
}

const clientTlsFlags: Readonly<Record<string, Row>> = {
  'cert-file': ['PATH', 'the certificate of this server'],
  'key-file': ['PATH', 'its key'],
  'trusted-ca-file': ['PATH', 'require a certificate of these authorities'],
  'client-cert-auth': ['', 'the common name in a certificate is a user; needs that file'],
  'client-crl-file': ['PATH', 'refuse these revoked certificates'],
  'client-cert-allowed-cn': ['NAME,...', 'require one of these common names'],
  'client-cert-allowed-hostname': ['HOST,...', 'require a certificate for one of these hosts'],
  'auto-tls': ['', 'encrypt without files; this proves no identity'],
  'cipher-suites': ['NAME,...', 'the ciphers that are allowed'],
  'tls-min-version': ['VERSION', 'TLS1.2 or TLS1.3 (TLS1.2)'],
  'tls-max-version': ['VERSION', 'TLS1.2 or TLS1.3 (TLS1.3)'],
}

const peerTlsFlags: Readonly<Record<string, Row>> = {
  'peer-cert-file': ['PATH', ''],
  'peer-key-file': ['PATH', ''],
  'peer-trusted-ca-file': ['PATH', ''],
  'peer-client-cert-auth': ['', ''],
  'peer-crl-file': ['PATH', ''],
  'peer-cert-allowed-cn': ['NAME,...', ''],
  'peer-cert-allowed-hostname': ['HOST,...', ''],
  'peer-auto-tls': ['', ''],
  'peer-client-cert-file': ['PATH', 'another certificate for connections to the others'],
  'peer-client-key-file': ['PATH', 'its key'],
  'peer-skip-client-san-verification': ['', "do not compare a peer's address and certificate"],
  'set-member-localaddr': ['', 'connect from the IP address of the advertised peer URL'],
}

/** Flags that this program does not support, with the alternative for each. */
export const unsupported: Readonly<Record<string, string>> = {
  proxy: 'is not supported',
}

/** Flags that find the other members. They are refused at a first start, and ignored later. */
export const discoveryFlags: readonly string[] = splitWords(`
  discovery discovery-srv discovery-token discovery-endpoints
`)

/** Flags that are accepted but ignored, because they do not apply here or are always satisfied. */
const ignoredFlags = splitWords(`
  snapshot-count max-snapshots max-wals backend-bbolt-freelist-type
  backend-batch-interval backend-batch-limit grpc-keepalive-min-time grpc-keepalive-timeout
  raft-read-timeout raft-write-timeout initial-cluster-token discovery-fallback
  discovery-proxy discovery-srv-name discovery-dial-timeout discovery-request-timeout
  discovery-keepalive-time discovery-keepalive-timeout discovery-cert discovery-key
  discovery-cacert discovery-user discovery-password
  v2-deprecation self-signed-cert-validity client-cert-file client-key-file metrics logger
  log-package-levels log-rotation-config-json distributed-tracing-address
  distributed-tracing-service-name distributed-tracing-instance-id
  distributed-tracing-sampling-rate proxy-failure-wait proxy-refresh-interval proxy-dial-timeout
  proxy-write-timeout proxy-read-timeout enable-v2v3
  compaction-batch-limit compaction-sleep-interval downgrade-check-time warning-apply-duration
  warning-unary-request-duration bootstrap-defrag-threshold-megabytes
  snapshot-catchup-entries snapshot-catch-up-entries peer-local-addr wait-cluster-ready-timeout
`)

/** Boolean flags without a table row. As in all Go programs, they take a value only after `=`. */
const otherSwitches = splitWords(`
  help h socket-reuse-port socket-reuse-address
  pre-vote enable-v2 enable-pprof enable-log-rotation debug
  memory-mlock txn-mode-write-with-shared-buffer
  stop-grpc-service-on-defrag enable-distributed-tracing unsafe-no-fsync
  discovery-insecure-transport discovery-insecure-skip-tls-verify next-cluster-version-compatible
  cluster-active-size cluster-remove-delay cluster-sync-interval config force max-result-buffer
  max-retry-attempts peer-heartbeat-interval peer-election-timeout retry-interval snapshot v vv
  test.coverprofile test.outputdir
`)

/** The switches that etcd 3.6 has replaced by `--feature-gates`. */
export const switchOfGate: ReadonlyMap<string, string> = new Map([
  ['InitialCorruptCheck', 'initial-corrupt-check'],
  ['CompactHashCheck', 'compact-hash-check-enabled'],
  ['LeaseCheckpoint', 'enable-lease-checkpoint'],
  ['LeaseCheckpointPersist', 'enable-lease-checkpoint-persist'],
  ['SetMemberLocalAddr', 'set-member-localaddr'],
  ['StopGRPCServiceOnDefrag', 'stop-grpc-service-on-defrag'],
  ['TxnModeWriteWithSharedBuffer', 'txn-mode-write-with-shared-buffer'],
])

function splitWords(text: string): string[] {
  return text.trim().split(/\s+/)
}

const implementedFlags: Readonly<Record<string, Row>> = {
  ...generalFlags,
  ...clientTlsFlags,
  ...peerTlsFlags,
}
const rows = new Map(Object.entries({ ...implementedFlags, ...programFlags }))

export const knownFlags: ReadonlySet<string> = new Set([
  ...rows.keys(),
  ...Object.keys(unsupported),
  ...discoveryFlags,
  ...ignoredFlags,
  ...otherSwitches,
])

export function isKnown(name: string): boolean {
  return knownFlags.has(name)
}

export function hasEffect(name: string): boolean {
  return Object.hasOwn(implementedFlags, name)
}

export function isSwitch(name: string): boolean {
  return rows.get(name)?.[0] === '' || otherSwitches.includes(name)
}

/** Whether the value of a flag is an integer in etcd. */
export function isInteger(name: string): boolean {
  return ['NUMBER', 'MS', 'SECONDS'].includes(rows.get(name)?.[0] ?? '')
}

/** Returns the value of a flag, its default, or ''. */
export function flagValue(flags: ReadonlyMap<string, string>, name: GeneralFlag): string {
  return flags.get(name) || (generalFlags[name][2] ?? '')
}

export const gatewayUsage = 'kontiki-etcd gateway start --endpoints A,B,C [--listen-addr HOST:PORT]'

export const help: string = `Usage: kontiki-etcd [flags]
       ${gatewayUsage}

Runs one server of a replicated store for the clients of etcd. It takes the flags of etcd, and its
environment variables, such as ETCD_DATA_DIR for --data-dir. A flag takes precedence.
Defaults are in parentheses.

${helpLines({ ...generalFlags, ...programFlags })}

For clients at URLs with https:// or unixs:// (see docs/guide/etcd.md):

${helpLines(clientTlsFlags)}

The same for the other servers:

${helpLines(peerTlsFlags)}

Most other flags of etcd are accepted, with a warning if they have no effect.
`

function helpLines(flags: Readonly<Record<string, Row>>): string {
  const lines = Object.entries(flags).map(([name, [placeholder, text, defaultValue]]) => {
    const usage = defaultValue === 'true' ? `--${name}=BOOL` : `--${name} ${placeholder}`
    return `  ${usage.padEnd(30)}  ${text} ${defaultValue ? `(${defaultValue})` : ''}`.trimEnd()
  })
  return lines.join('\n')
}
