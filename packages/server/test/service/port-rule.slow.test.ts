/** One rule for every port: each port on loopback or not, with each credential, and `insecure`. */
import { randomBytes } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openDatabase } from '@kontiki/sqlite'
import { libsqlHandler } from '@kontiki/sqlite/libsql'
import { defineMachine, openServer, openStore } from 'kontiki'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { writeCertificates } from '../../src/certificates/authority.ts'

const credentials = {
  no: undefined,
  weak: 'please-change-me-before-going-live',
  good: randomBytes(32).toString('hex'),
}

interface Start {
  readonly host: string
  readonly credential: string | undefined
  readonly insecure: boolean
  readonly dataDir: string
}

const workplace = new Workplace()
const path = (name: string): string => join(workplace.folder, name)
let db: Awaited<ReturnType<typeof openDatabase>>
let dbWithSecret: typeof db

beforeAll(async () => {
  await provideDriver()
  writeCertificates(path('certs'), [{ name: 'a', host: '127.0.0.1' }], 1)
  writeFileSync(path('secret'), credentials.good)
  db = await openDatabase({ ...listed, dataDir: path('plain') })
  dbWithSecret = await openDatabase({ ...listed, dataDir: path('db'), secret: credentials.good })
}, 900_000)

afterAll(async () => {
  await Promise.all([db.close(), dbWithSecret.close()])
  workplace.remove()
})

async function address(host: string): Promise<string> {
  return `${host}:${await freePorts(1)}`
}

async function settingsOf({ host, credential: secret, insecure, dataDir }: Start) {
  return { listen: await address(host), secret, insecure, dataDir }
}

const listed = { id: 'a', servers: 'a=127.0.0.1:0', bootstrap: true }
const machine = defineMachine({ version: 1, state: () => ({}), commands: {}, queries: {} })

/** Runs a command until it prints `opened`. Throws its output if it ends before that. */
async function run(args: string[], env: NodeJS.ProcessEnv, opened: RegExp): Promise<void> {
  const program = workplace.start(args, env)
  const isOpen = (): boolean => opened.test(program.stdout + program.stderr)
  await waitFor('the port or the refusal', () => !program.isRunning || isOpen())
  if (!isOpen()) throw new Error((await program.ended).stderr)
  await program.kill()
}

async function serve(start: Start, variable: string, flags: string[], opened = /listening on/) {
  const own = ['--id=a', `--servers=a=${await address('127.0.0.1')}`, '--bootstrap']
  const common = [`--data-dir=${start.dataDir}`, '--etcd-listen=off']
  const args = ['serve', ...own, ...common, ...flags, ...(start.insecure ? ['--insecure'] : [])]
  await run(args, { [variable]: start.credential }, opened)
}

function listen({ host, credential, insecure }: Start, flags: string[]): Promise<void> {
  const args = ['sql', `--listen=${host}:0`, ...flags, ...(insecure ? ['--insecure'] : [])]
  return run(args, { [token]: credential }, /url: /)
}

const [secret, token] = ['KONTIKI_SECRET', 'KONTIKI_AUTH_TOKEN']
const files = (prefix: string): string[] => {
  return [`${prefix}cert-file=certs/a/tls.crt`, `${prefix}key-file=certs/a/tls.key`]
}

const withSecret = '--secret-file=secret'
const clusterWithSecret = (): string[] => [`--servers=${dbWithSecret.server.address}`, withSecret]

/** Each function resolves if its port has opened, and closes it again. */
const ports = {
  'openStore with servers': async (start) => {
    await (await openStore({ ...listed, ...(await settingsOf(start)) })).close()
  },
  'openStore with discover': async (start) => {
    const discover = [await address('127.0.0.1')]
    await (await openStore({ discover, ...(await settingsOf(start)) })).close()
  },
  openServer: async (start) => {
    await (await openServer({ ...listed, ...(await settingsOf(start)), machine })).close()
  },
  openDatabase: async (start) => {
    await (await openDatabase({ ...listed, ...(await settingsOf(start)) })).close()
  },
  libsqlHandler: async ({ credential, insecure }) => {
    libsqlHandler(db, { authToken: credential, insecure })
  },
  'serve --listen': async (start) =>
    serve(start, secret, [`--listen=${await address(start.host)}`]),
  'serve --etcd-listen': async (start) => {
    return serve(start, secret, [`--etcd-listen=${await address(start.host)}`])
  },
  'serve --page': (start) => serve(start, secret, [`--page=${start.host}:0`], /showing the/),
  'serve --sql-listen': (start) => serve(start, token, [`--sql-listen=${start.host}:0`]),
  'serve --sql-listen with a secret': (start) => {
    return serve(start, token, [`--sql-listen=${start.host}:0`, withSecret])
  },
  'serve --sql-listen with TLS': (start) => {
    return serve(start, token, [`--sql-listen=${start.host}:0`, withSecret, ...files('--sql-')])
  },
  'sql --listen': (start) => listen(start, [`--servers=${db.server.address}`]),
  'sql --listen --data-dir': (start) => listen(start, ['--data-dir=plain']),
  'sql --listen with a secret': (start) => listen(start, clusterWithSecret()),
  'sql --listen --data-dir with a secret': (start) => listen(start, ['--data-dir=db']),
  'sql --listen with TLS': (start) => listen(start, [...clusterWithSecret(), ...files('--')]),
} satisfies Record<string, (start: Start) => Promise<void>>

const opens = null

/** What happens without `insecure`, for no, a weak and a good credential: the setting to add. */
type Outcomes = readonly [string | null, string, string | null]

const ofLibrary: [Outcomes, Outcomes] = [
  [opens, 'secret is easy to guess', opens],
  ['secret or tls must be set', 'secret is easy to guess', opens],
]
const ofServer: [Outcomes, Outcomes] = [
  [opens, `${secret} is easy to guess`, opens],
  [`${secret} or --tls must be set`, `${secret} is easy to guess`, opens],
]
const ofHandler: Outcomes = ['authToken must be set', 'authToken is easy to guess', opens]
const weakToken = `${token} is easy to guess`
/** A server cannot generate its token, so `insecure` does not help. `kontiki sql` generates one. */
const noToken = '--sql-listen needs a token'
const ofSqlServer: Outcomes = [noToken, weakToken, opens]
const ofShell: Outcomes = [opens, weakToken, opens]
const ofPlainShell: Outcomes = ['--cert-file must be set', weakToken, '--cert-file must be set']

/** The outcomes on loopback, and beyond it. */
const table: Record<keyof typeof ports, [Outcomes, Outcomes]> = {
  'openStore with servers': ofLibrary,
  'openStore with discover': ofLibrary,
  openServer: ofLibrary,
  openDatabase: ofLibrary,
  libsqlHandler: [ofHandler, ofHandler],
  'serve --listen': ofServer,
  'serve --etcd-listen': ofServer,
  'serve --page': ofServer,
  'serve --sql-listen': [ofSqlServer, ofSqlServer],
  'serve --sql-listen with a secret': [
    ofSqlServer,
    [noToken, weakToken, '--sql-cert-file must be set'],
  ],
  'serve --sql-listen with TLS': [ofSqlServer, ofSqlServer],
  'sql --listen': [ofShell, ofShell],
  'sql --listen --data-dir': [ofShell, ofShell],
  'sql --listen with a secret': [ofShell, ofPlainShell],
  'sql --listen --data-dir with a secret': [ofShell, ofPlainShell],
  'sql --listen with TLS': [ofShell, ofShell],
}

const rows = (Object.keys(ports) as (keyof typeof ports)[]).flatMap((name) => {
  return ['127.0.0.1', '0.0.0.0'].flatMap((host, place) => {
    return Object.entries(credentials).flatMap(([kind, credential], column) => {
      const refusal = table[name][place]?.[column] ?? opens
      const row = { name, host, kind, credential }
      return [
        { ...row, insecure: false, refusal },
        { ...row, insecure: true, refusal: refusal === noToken ? noToken : opens },
      ]
    })
  })
})

/** Whether a row runs each time. The others start a process or a member, and are sampled. */
function alwaysRuns({ name, host, kind, insecure, refusal }: (typeof rows)[number]): boolean {
  if (!/^(serve|sql) /.test(name)) return /servers|Handler/.test(name) || refusal !== opens
  // These rows show that the cluster's TLS decides whether a SQL port needs it.
  const isSqlWithoutTls = /sql.*-listen/.test(name) && !name.endsWith('with TLS')
  return isSqlWithoutTls && host === '0.0.0.0' && kind === 'good' && !insecure
}

const costly = rows.filter((row) => !alwaysRuns(row))
const chosen = [...rows.filter(alwaysRuns), ...sampleOf('rows of the ports', costly, 2)]
let startCount = 0

test.each(chosen)('$name at $host with $kind credential, insecure: $insecure', async (row) => {
  const dataDir = path(`data-${++startCount}`)
  const opening = ports[row.name]({ ...row, dataDir })
  if (row.refusal === opens) return await opening
  await expect(opening).rejects.toThrow(row.refusal)
  await expect(opening).rejects.not.toThrow(credentials.weak)
  expect(existsSync(dataDir)).toBe(false)
})

test('--auto-tls does not protect the console beyond loopback', async () => {
  const start = { host: '', credential: undefined, insecure: false, dataDir: path('auto-tls') }
  const open = (host: string) => serve(start, secret, ['--auto-tls', `--page=${host}:0`], /showing/)
  await expect(open('0.0.0.0')).rejects.toThrow(`${secret} or --tls must be set`)
  await open('127.0.0.1')
})

test('localhost is loopback in any case of letters', async () => {
  const store = await openStore({ ...listed, servers: 'a=LOCALHOST:0', dataDir: path('capitals') })
  await store.close()
})

test('kontiki sql --listen reads KONTIKI_INSECURE', async () => {
  const args = ['sql', '--listen=0', `--servers=${db.server.address}`]
  const open = (value: string) => run(args, { [token]: 'weak', KONTIKI_INSECURE: value }, /url: /)
  await expect(open('false')).rejects.toThrow(weakToken)
  await open('true')
})

test.each([
  { kind: 'an open cluster', secret: undefined, outcome: /url: |cannot listen/ },
  { kind: 'a cluster with a secret', secret: credentials.good, outcome: /--cert-file must be set/ },
])('a member that is down does not change the rule for $kind', async ({ secret, outcome }) => {
  const free = await freePorts(3)
  const servers = ['a', 'b', 'c'].map((id, i) => `${id}=127.0.0.1:${free[i]}`).join(',')
  const folder = `three-${++startCount}`
  const open = (id: string) =>
    openDatabase({ id, servers, secret, bootstrap: true, dataDir: path(`${folder}-${id}`) })
  const [a, b, c] = await Promise.all([open('a'), open('b'), open('c')])
  onTestFinished(async () => void (await Promise.all([a.close(), b.close(), c.close()])))
  await a.ready()
  await a.run('CREATE TABLE notes (text)')
  await c.close()
  // The port is taken, so the command ends right after it has applied the rule.
  const args = ['sql', `--listen=0.0.0.0:${free[0]}`, `--data-dir=${folder}-a`]
  await run(args, { [token]: credentials.good }, outcome)
})
