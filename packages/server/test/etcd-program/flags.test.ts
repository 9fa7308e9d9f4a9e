/** etcd's flags, as settings of `kontiki serve`. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { flagsFrom, flagsInFile, unusedInput } from '../../src/etcd-program/flags.ts'
import { logOutputsFrom, settingsFrom, warnings } from '../../src/etcd-program/settings.ts'
import { bindAddressOf } from '../../src/service/ports.ts'

const settingsOf = (text: string, environment: Record<string, string> = {}) =>
  settingsFrom(flagsFrom(text === '' ? [] : text.split(' '), environment))

test('without flags, a server has the names and ports of etcd', () => {
  expect(settingsOf('')).toMatchObject({
    id: 'default',
    servers: 'default=localhost:2380',
    dataDir: 'default.etcd',
    listen: '127.0.0.1:2380',
    etcdListen: '127.0.0.1:2379',
    etcd: {
      clientUrls: ['http://localhost:2379'],
      metrics: [],
      historyMs: Number.MAX_SAFE_INTEGER,
    },
    bootstrap: true,
    electionTimeoutMs: 1000,
    adaptsTimeout: true,
    heartbeatMs: 100,
  })
})

test('a cluster is described by flags, with one or two dashes', () => {
  const flags =
    '-name b --data-dir=/data --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380 ' +
    '--initial-cluster-state existing --listen-peer-urls http://0.0.0.0:2380 ' +
    '--listen-client-urls http://10.0.0.2:2379,http://127.0.0.1:2379 ' +
    '--advertise-client-urls http://b:2379 --listen-metrics-urls http://[::1]:2381 ' +
    '--auto-compaction-retention 1h30m --experimental-watch-progress-notify-interval 100ms'
  const settings = settingsOf(flags)
  expect(settings).toMatchObject({
    id: 'b',
    servers: 'a=10.0.0.1:2380,b=10.0.0.2:2380',
    dataDir: '/data',
    listen: bindAddressOf('[::]:2380'),
    etcdListen: '10.0.0.2:2379,127.0.0.1:2379',
    join: true,
  })
  expect(settings.bootstrap).toBeUndefined()
  const metrics = [{ host: '::1', port: 2381 }]
  const times = { historyMs: 5_400_000, progressMs: 100 }
  expect(settings.etcd).toMatchObject({ clientUrls: ['http://b:2379'], metrics, ...times })
})

test.each([
  ['revision', '1000', { historyRevisions: 1000 }],
  ['revision', '0', { historyMs: Infinity }],
  ['periodic', '2', { historyMs: 7_200_000 }],
])('compaction in the mode %s with the retention %s', (mode, retention, expected) => {
  const flags = `--auto-compaction-mode ${mode} --auto-compaction-retention ${retention}`
  expect(settingsOf(flags).etcd).toMatchObject(expected)
})

test.each([
  ['--corrupt-check-time 2h --compact-hash-check-time 1s', { hashCheckMs: 7_200_000 }],
  ['--corrupt-check-time 2h --feature-gates CompactHashCheck=true', { hashCheckMs: 60_000 }],
  ['--experimental-initial-corrupt-check', { checksHashAtStart: true }],
  ['--experimental-enable-lease-checkpoint', { hasCheckpoints: true }],
  ['--feature-gates InitialCorruptCheck=false,LeaseCheckpoint=true', { hasCheckpoints: true }],
])('%s selects optional features', (flags, expected) => {
  const { hashCheckMs, checksHashAtStart, hasCheckpoints } = settingsOf(flags).etcd ?? {}
  expect({ hashCheckMs, checksHashAtStart, hasCheckpoints }).toEqual(expected)
})

test.each(['false', 'False', 'f', '0'])('the value %s turns a switch off', (value) => {
  const flags = `--strict-reconfig-check=${value} --force-new-cluster=${value}`
  expect(settingsOf(flags).etcd?.checksChanges).toBe(false)
})

test('variables are read, and flags take precedence', () => {
  const environment = { ETCD_NAME: 'x', ETCD_DATA_DIR: 'y', ETCD_PORT: 'tcp://10.0.0.1' }
  expect(settingsOf('--name z', environment)).toMatchObject({ id: 'z', dataDir: 'y' })
})

test('flags without an effect are accepted with a warning', () => {
  const args = ['--snapshot-count', '5', '--strict-reconfig-check=false', '--pre-vote', '--name=a']
  const flags = flagsFrom([...args, '--peer-auto-tls', '--cert-file='], {})
  expect(settingsFrom(flags).id).toBe('a')
  expect(warnings(flags)).toEqual([
    'without an effect: --snapshot-count, --pre-vote',
    'http://localhost:2380 is not encrypted, despite --peer-auto-tls',
  ])
  expect(warnings(flagsFrom(['--name', 'a'], {}))).toEqual([])
})

test('a feature gate is its switch, or has a warning of its own', () => {
  const flags = flagsFrom(['--feature-gates=SetMemberLocalAddr=true, PriorityRequest=true'], {})
  expect(flags.get('set-member-localaddr')).toBe('true')
  expect(warnings(flags)).toEqual(['without an effect: --feature-gates PriorityRequest'])
})

test('a URL without TLS causes a warning if other machines can reach it', () => {
  const clients = '--listen-client-urls=http://127.0.0.1:1,unix://a,http://0.0.0.0:2'
  expect(warnings(flagsFrom([clients, '--listen-peer-urls=http://10.0.0.1:3'], {}))).toEqual([
    'http://0.0.0.0:2 is open to other machines without TLS; use https://',
    'http://10.0.0.1:3 is open to other machines without TLS; use https://',
  ])
})

test('each log level of etcd selects the nearest one', () => {
  const levelOf = (name: string) => settingsOf(`--log-level ${name}`).logLevel
  expect(['debug', 'WARN', 'fatal'].map(levelOf)).toEqual(['info', 'warn', 'error'])
})

test('values may have units, quotes, spaces and capitals', () => {
  const settings = settingsOf('', {
    ETCD_NAME: '"a"\r',
    ETCD_DATA_DIR: '~/kontiki-test',
    ETCD_LISTEN_CLIENT_URLS: 'http://10.0.0.1:1, HTTP://10.0.0.1:2,',
    ETCD_INITIAL_CLUSTER_STATE: 'Existing',
    ETCD_QUOTA_BACKEND_BYTES: '8G',
    ETCD_ELECTION_TIMEOUT: '2s',
    ETCD_AUTO_COMPACTION_RETENTION: '1d',
    ETCD_STRICT_RECONFIG_CHECK: 'no',
  })
  expect(settings).toMatchObject({
    id: 'a',
    dataDir: join(homedir(), 'kontiki-test'),
    etcdListen: '10.0.0.1:1,10.0.0.1:2',
    join: true,
    electionTimeoutMs: 2000,
    adaptsTimeout: false,
    etcd: { quotaBytes: 8e9, historyMs: 86_400_000, checksChanges: false },
  })
})

test('a number without a unit has that of etcd', () => {
  const flags = '--heartbeat-interval 20 --auth-token-ttl 20 --auto-compaction-retention 20'
  const { heartbeatMs, authTokenTtl, etcd } = settingsOf(flags)
  expect([heartbeatMs, authTokenTtl, etcd?.historyMs]).toEqual([20, 20_000, 72_000_000])
})

test.each([
  ['--listen-client-urls http://localhost:1,http://127.0.0.1:1/', { etcdListen: '127.0.0.1:1' }],
  ['--listen-client-urls unix:/a,unix:///a', { etcdListen: '', etcd: { sockets: ['/a'] } }],
  ['--listen-peer-urls http://a:1,http://a:1 --', { listen: 'a:1' }],
  ['--listen-peer-urls http://127.0.0.1:1,http://10.0.0.1:1', { listen: '10.0.0.1:1' }],
  ['--auth-token-ttl 0 --max-learners 0', { authTokenTtl: 300_000, etcd: { learnersMax: 0 } }],
  ['--auth-token jwt,sign-method=RS256,ttl=10s', { authTokenTtl: 10_000, renewsTokens: false }],
  ['--auth-token jwt --auth-token-ttl 9', { authTokenTtl: 300_000, renewsTokens: false }],
  ['--grpc-keepalive-interval 30s', { etcd: { silentMs: 30_000 } }],
  ['--grpc-keepalive-interval=-1s', { etcd: { silentMs: Infinity } }],
  ['--watch-progress-notify-interval=-1h --corrupt-check-time +0', { etcd: { progressMs: 0 } }],
  ['--max-txn-ops 010 --max-learners 0b11', { etcd: { operationsMax: 8, learnersMax: 3 } }],
  ['--max-txn-ops 0o1_0 --max-learners 1_0', { etcd: { operationsMax: 8, learnersMax: 10 } }],
  ['--max-txn-ops 0 --max-learners=-1', { etcd: { operationsMax: 0, learnersMax: 0 } }],
  ['--quota-backend-bytes 9223372036854775807', { etcd: { quotaBytes: 2 ** 53 - 1 } }],
  ['--name etcd/0@ü#1 --test.outputdir', { servers: 'etcd/0@ü#1=localhost:2380' }],
  ['--max-txn-ops 1 --max-txn-ops 2', { etcd: { operationsMax: 2 } }],
  [
    '--feature-gates InitialCorruptCheck=1,LeaseCheckpoint=0 --feature-gates LeaseCheckpoint=1',
    { etcd: { checksHashAtStart: true, hasCheckpoints: true } },
  ],
  [
    '--listen-peer-urls http://a:1,http://b:1 --initial-advertise-peer-urls http://c:1,http://b:1',
    { listen: 'b:1' },
  ],
  ['--discovery-insecure-transport --discovery-user a -vv --name b', { id: 'b' }],
])('%s is read as in etcd', (flags, expected) => {
  expect(settingsOf(flags)).toMatchObject(expected)
})

test.each([
  ['--max-txn-ops 1025', { etcd: { operationsMax: 1025 } }, 'at most 10000 conditions'],
  ['--max-request-bytes 33554432', { etcd: { requestBytesMax: 15 * 2 ** 20 } }, 'at most 15728640'],
  ['--quota-backend-bytes -1', { etcd: { quotaBytes: 2 ** 53 - 1 } }, 'there is no quota'],
  ['--bcrypt-cost 0', { bcryptCost: 10 }, 'have the cost 10'],
  ['--bcrypt-cost 32', { bcryptCost: 10 }, 'have the cost 10'],
  ['--bcrypt-cost 16', { bcryptCost: 15 }, 'have the cost 15'],
  ['--watch-progress-notify-interval 720h', { etcd: { progressMs: 24 * 864e5 } }, 'is 24 days'],
  ['--log-format xml', { logFormat: 'text' }, 'the log is text'],
  ['--wal-dir /wal', { dataDir: 'default.etcd' }, 'only an import reads it'],
  [
    '--auto-compaction-retention 5m --auto-compaction-mode revision',
    { etcd: { historyRevisions: 3e11 } },
    'keeps 300000000000 revisions',
  ],
])('%s has a warning about what is used', (flags, expected, effect) => {
  const [name, value] = flags.split(' ')
  expect(settingsOf(flags)).toMatchObject(expected)
  const lines = warnings(flagsFrom(flags.split(' '), {}))
  expect(lines).toEqual([expect.stringMatching(`^${name} ${value}: .*${effect}`)])
})

test('variables and flags that are not read have a warning, without their values', () => {
  const foreign = { ETCD_VERSION: '3', ETCD_PORT_2379_TCP: 'a', ETCD_CLIENT_SERVICE_HOST: 'a' }
  const environment = { ...foreign, ETCD_NAME: 'x', ETCD_DATA_DIR: 'y', ETCD_ROOT_PASSWORD: 'z' }
  expect(unusedInput(['--name=a', '--data-dir=y'], environment)).toEqual([
    'unknown variables: ETCD_ROOT_PASSWORD',
    'replaced by their flags: ETCD_NAME',
  ])
  expect(unusedInput(['--config-file=a', '--force-new-cluster'], { ETCD_NAME: 'x' })).toEqual([
    'ignored beside a configuration file: --force-new-cluster, ETCD_NAME',
  ])
  expect(unusedInput([], { ...foreign, ETCD_CONFIG_FILE: 'a' })).toEqual([])
})

test('a log that etcd would rotate goes to standard error, with a warning', () => {
  const flags = flagsFrom(['--log-outputs=a.log,/dev/stdout', '--enable-log-rotation'], {})
  expect(logOutputsFrom(flags)).toEqual(['stderr', 'stdout'])
  expect(warnings(flags).join()).toContain('files are not rotated')
})

describe('an error names the flag', () => {
  test.each([
    ['--nmae a', 'unknown flag --nmae'],
    ['--log-level loud', '--log-level must be info, warn or error'],
    ['--auto-tls=maybe', '--auto-tls must be true or false'],
    ['--heartbeat-interval 0.5', '--heartbeat-interval must be a whole number'],
    ['--quota-backend-bytes 1,5G', '--quota-backend-bytes must be a size'],
    ['--discovery-endpoints http://a:1', '--discovery-endpoints is not supported'],
    ['--listen-client-http-urls http://127.0.0.1:2379', 'must not have a URL of --listen-client'],
    ['--auth-token none', '--auth-token must begin with simple or jwt'],
    ['--auth-token jwt,pub-key=a', '--auth-token without priv-key is not supported'],
    ['--feature-gates LeaseCheckpoint', '--feature-gates must have NAME=true or NAME=false'],
    ['--name', '--name needs a value'],
    ['--name a=b', '--name must have names with at most 237 bytes, and no space'],
    ['--initial-cluster default=http://a:1,a\tb=http://b:1', '--initial-cluster must have names'],
    ['start', "'start' is not a flag"],
    ['--listen-client-urls https://a:1', 'https://a:1 needs --cert-file and --key-file, or'],
    ['--listen-client-urls unixs://a --auto-tls --client-cert-auth', 'needs --trusted-ca-file'],
    ['--listen-client-urls unixs://a --auto-tls --trusted-ca-file a', 'needs --cert-file'],
    ['--listen-client-urls unixs://a --cert-file none --key-file none', 'cannot read none'],
    ['--listen-client-urls unixs://a --cipher-suites ROT13', '--cipher-suites has ROT13'],
    ['--listen-client-urls unixs://a --tls-min-version TLS1.0', 'must be TLS1.2 or TLS1.3'],
    ['--listen-client-urls https://a:1,http://a:1', 'is also listed without TLS'],
    ['--initial-advertise-peer-urls https://a:1', 'all peer URLs must have https://, or none'],
    ['--listen-peer-urls localhost:1', '--listen-peer-urls must have URLs such as http://'],
    ['--name a --initial-cluster b=http://b:1', '--initial-cluster must contain this server'],
    ['--listen-peer-urls http://a:1,http://b:1', '--listen-peer-urls must be one URL'],
    ['--election-timeout 400', 'must be at least 5 times --heartbeat-interval'],
    ['--auto-compaction-mode daily', '--auto-compaction-mode must be periodic or revision'],
    ['--auto-compaction-retention soon', '--auto-compaction-retention must be a time'],
  ])('%s', (flags, problem) => {
    expect(() => settingsOf(flags)).toThrow(problem)
  })
})

describe('a configuration file', () => {
  function flagsOf(...lines: string[]): Promise<ReadonlyMap<string, string>> {
    const folder = mkdtempSync(join(tmpdir(), 'etcd-command-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    writeFileSync(join(folder, 'etcd.yml'), lines.join('\n'))
    return flagsInFile(join(folder, 'etcd.yml'))
  }

  test('has flags, and sections for encryption', async () => {
    const flags = await flagsOf(
      "name: 'b' # the second",
      'data-dir:',
      'election-timeout: 2000',
      'experimental-watch-progress-notify-interval: 5000000000',
      'colour: [red]',
      'force-new-cluster: no',
      'client-transport-security:',
      '  auto-tls: false',
    )
    const expected = { dataDir: 'b.etcd', electionTimeoutMs: 2000, etcd: { progressMs: 5000 } }
    expect(settingsFrom(flags)).toMatchObject(expected)
    expect(warnings(flags)).toEqual(['without an effect: --colour'])
  })

  test('may repeat a name, merge a map, and end with a second document', async () => {
    const flags = await flagsOf('x: &x { max-txn-ops: 7 }', '<<: *x', 'name: a', 'name: b', '---')
    expect(settingsFrom(flags)).toMatchObject({ id: 'b', etcd: { operationsMax: 7 } })
  })

  test('may have capitals in names, octal numbers, or only comments', async () => {
    const flags = await flagsOf('Name: b', 'max-txn-ops: 010', 'grpc-keepalive-interval: -1')
    const etcd = { operationsMax: 8, silentMs: Infinity }
    expect(settingsFrom(flags)).toMatchObject({ id: 'b', etcd })
    expect(settingsFrom(await flagsOf('# name: b'))).toEqual(settingsOf(''))
  })

  test('has the name 01 as written, unless the name 1 is in use', async () => {
    const nameWith = async (line: string) => (await flagsOf('name: 01', line)).get('name')
    const folder = mkdtempSync(join(tmpdir(), 'etcd-command-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    expect(await nameWith('initial-cluster: 01=http://a:1')).toBe('01')
    expect(await nameWith('initial-cluster: 1=http://a:1')).toBe('1')
    expect(await nameWith(`data-dir: ${folder}`)).toBe('01')
    writeFileSync(join(folder, 'etcd-member.json'), '{ "id": "1", "address": "a:1" }')
    expect(await nameWith(`data-dir: ${folder}`)).toBe('1')
  })

  test.each([
    [
      'listen-peer-urls: https://a:1\npeer-transport-security: { allowed-cn: [a] }',
      /^--peer-cert-allowed-cn needs --peer-trusted-ca-file/,
    ],
    ['discovery-config: { token: a }', /^--discovery-token is not supported/],
    ['discovery-config: { client: { endpoints: [a] } }', /^--discovery-endpoints is not/],
    ['name: [a', /^cannot read --config-file .* line 1, column \d+$/],
    ['name: { a: 1 }', /etcd.yml:1: name must be a single value/],
    ['ETCD_NAME=a', /must have lines such as/],
  ])('is refused with %s', async (line, problem) => {
    await expect(flagsOf(line).then(settingsFrom)).rejects.toThrow(problem)
  })
})

test('with data, the flags for a first start are ignored', () => {
  const folder = mkdtempSync(join(tmpdir(), 'etcd-command-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, 'member'))
  const first = '--initial-cluster b=https://b:1 --initial-cluster-state old --discovery http://b:2'
  expect(settingsOf(`--data-dir ${folder} ${first}`)).toEqual(settingsOf(`--data-dir ${folder}`))
})

test('the limits of clients have the flags of kontiki serve', () => {
  const flags = new Map(Object.entries({ 'clients-max': '9000', 'clients-per-address': '8000' }))
  expect(settingsFrom(flags)).toMatchObject({ clientsMax: 9000, clientsPerAddress: 8000 })
})
