/**
 * `kontiki serve`: how it starts, logs and ends. The store itself is tested in store.slow.test.ts.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { raftDefaults } from '../../../kontiki/src/api/calls/index.ts'
import { ElectionLines } from '../../src/service/log.ts'
import { EtcdClient, textOf } from '../etcd/client.ts'
import { Store } from '../store.ts'

let store: Store
beforeEach(async () => {
  store = await Store.make()
})
afterEach(() => store.remove())

describe('a server', () => {
  test('logs where it listens, and ends normally on SIGTERM', async () => {
    const run = await store.start('a')
    const address = store.addresses.get('a') as string
    expect(run.stderr).toContain(
      ` info  listening on ${address}: a, bootstrapping a new cluster, data in data-a\n`,
    )
    run.child.kill('SIGTERM')
    const { status, signal, stdout, stderr } = await run.ended
    expect([status, signal, stdout]).toEqual([0, null, ''])
    expect(stderr).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]{12}Z info {2}stopping after SIGTERM$/m)
    // The directory and the port are released: another server can use them at once.
    const again = await store.start('a')
    again.child.kill('SIGINT')
    expect((await again.ended).status).toBe(0)
  })

  test('uses the election timeout of an embedded server, unless an option changes it', async () => {
    store = await Store.make(['only'])
    const timeouts = async (): Promise<unknown> => {
      const { stdout } = await store.run(['status', '--json'])
      // On a busy host, the timeout in use adapts to the pauses of the process.
      const { status } = JSON.parse(stdout).servers[0]
      return status.configuredElectionTimeoutMs ?? status.electionTimeoutMs
    }
    await store.startIn({ KONTIKI_ELECTION_TIMEOUT: undefined }, 'only')
    const { electionTimeoutMinMs, electionTimeoutMaxMs } = raftDefaults
    expect(await timeouts()).toEqual([electionTimeoutMinMs, electionTimeoutMaxMs])
    await store.kill('only')
    await store.start('only', '--election-timeout', '300ms')
    expect(await timeouts()).toEqual([300, 600])
  })

  test('serves the clients of etcd with --etcd-listen', async () => {
    store = await Store.make(['only'])
    const [port] = await freePorts(1)
    const run = await store.start('only', '--etcd-listen', `127.0.0.1:${port}`)
    await run.says(/ready to serve client requests/)
    const client = new EtcdClient(port as number)
    await client.put('color', 'green')
    const { kvs } = await client.range({ key: Buffer.from('color') })
    expect(textOf(kvs[0]?.value)).toBe('green')
    client.close()
    run.child.kill('SIGTERM')
    expect((await run.ended).status).toBe(0)
  })

  test('logs each line as an object with --log json', async () => {
    store = await Store.make(['only'])
    const run = await store.start('only', '--log', 'json')
    await run.says(/"role":"leader"/)
    run.child.kill('SIGTERM')
    const events = (await run.ended).stderr
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line))
    for (const event of events) {
      expect(event).toMatchObject({
        server: 'only',
        time: expect.any(Number),
        level: expect.toBeOneOf([30, 40]),
      })
    }
    const address = store.addresses.get('only')
    // A slow start reports its progress first.
    expect(events.find(({ event }) => event !== 'progress')).toMatchObject({
      event: 'listening',
      address,
    })
    expect(events).toContainEqual(
      expect.objectContaining({ event: 'role', role: 'leader', term: 1, why: expect.any(String) }),
    )
    expect(events.at(-1)).toMatchObject({ event: 'stopping', signal: 'SIGTERM' })
  })

  test('reads the list from a file, and its options from the environment', async () => {
    const lines = [...store.addresses].map(([name, address]) => `${name} = ${address}`)
    writeFileSync(join(store.workplace.folder, 'servers.txt'), `# all\n\n${lines.join('\r\n')}\n`)
    const run = store.workplace.start(['serve'], {
      KONTIKI_ID: 'b',
      KONTIKI_SERVERS: 'servers.txt',
      KONTIKI_DATA_DIR: 'elsewhere',
      KONTIKI_JOIN: '1',
    })
    await run.says(/listening on/)
    expect(run.stderr).toContain(
      `${store.addresses.get('b')}: b, waiting to be added (kontiki member add), data in`,
    )
  })

  test('listens on the given address, and is known by its own', async () => {
    const [name] = store.addresses.keys()
    const [here] = (await Store.make(['x'])).addresses.values()
    const run = await store.start(name as string, '--listen', here as string)
    expect(run.stderr).toContain(
      `listening on ${here}, reachable at ${store.addresses.get('a')}: a,`,
    )
  })
})

describe('a second server', () => {
  test('of the same directory is refused in one line', async () => {
    const first = await store.start('a')
    const args = store.serveArguments('b').map((arg) => (arg === 'data-b' ? 'data-a' : arg))
    const { status, stdout, stderr } = await store.run(args)
    expect(stderr.split(' error ')[1]).toBe(
      `the data directory data-a is in use by process ${first.child.pid}; stop it first, or give ` +
        'this server a directory of its own\n',
    )
    expect([status, stdout]).toEqual([1, ''])
  })

  test('of the same port is refused in one line', async () => {
    await store.start('a')
    const args = store.serveArguments('a').map((arg) => (arg === 'data-a' ? 'data-b' : arg))
    const { status, stderr } = await store.run(args)
    expect(stderr).toMatch(/^\S+Z error .*port \d+ of 127\.0\.0\.1 is in use; .*\n$/)
    expect(status).toBe(1)
  })

  test("with another's directory is refused in one line", async () => {
    const first = await store.start('a')
    first.child.kill('SIGTERM')
    await first.ended
    const args = store.serveArguments('b').map((arg) => (arg === 'data-b' ? 'data-a' : arg))
    const { status, stderr } = await store.run(args)
    expect(stderr).toMatch(/^\S+Z error .*data-a belongs to server a, not to b; .*\n$/)
    expect(status).toBe(1)
  })
})

describe('bad input is one line and status 1:', () => {
  test.each<[string, readonly string[], RegExp]>([
    ['a name that is not listed', ['--id', 'q'], /q is not one of the servers: a, b, c\n/],
    ['a file that is not there', ['--servers', 'none.txt'], /cannot read none\.txt: ENOENT: .*\n/],
    ['an address without a port', ['--servers', 'a=./x'], /cannot read a=\.\/x: .*\n/],
    ['a server without a name', ['--servers', 'a=x:1,x:2'], /x:2 has no name.*\n/],
    ['a public address', ['--listen', '0.0.0.0:1'], /--tls must be set.*0:1 would have full .*\n/],
    [
      'a public address without certificates',
      ['--auto-tls', '--listen', '[::]:1'],
      /access\. .*\n/,
    ],
    ['a host name', ['--servers', 'a=127.0.0.1.example:1'], /would have full access\. .*\n/],
    ['a public port for etcd', ['--etcd-listen', '[::]:1'], /would have full access\. .*\n/],
    ['a public page', ['--page', '0.0.0.0:0'], /could read the token .*\n/],
    ['a foreign address', ['--insecure', '--listen', '192.0.2.1:1'], /does not have the .*\n/],
    ['no certificates', ['--tls', 'none'], /cannot read .*ca\.crt .*\n/],
    ['no list', ['--servers', ''], /--servers is empty; give a file, or a list such as .*\n/],
    ['an empty list', ['--servers', 'empty.txt'], /empty\.txt lists no server\n/],
    [
      'a file for a directory',
      ['--data-dir', 'empty.txt'],
      /cannot use the data dir.*exists, and is not a directory\n/,
    ],
    [
      'a cluster with a space',
      ['--cluster-id', 'my own'],
      /--cluster-id must .*'my own' is none\n/,
    ],
    ['segments of no whole sector', ['--segment-bytes', '20001'], /--segment-bytes .*\n/],
  ])('%s', async (_what, args, complaint) => {
    writeFileSync(join(store.workplace.folder, 'empty.txt'), '# empty\n')
    const { status, stdout, stderr } = await store.run([...store.serveArguments('a'), ...args])
    expect(stderr).toMatch(new RegExp(`^\\S+Z error .*${complaint.source}$`))
    expect([status, stdout]).toEqual([1, ''])
  })

  test('an empty directory without an option for it', async () => {
    const args = store.serveArguments('a').filter((arg) => arg !== '--bootstrap')
    const { status, stdout, stderr } = await store.run(args)
    expect(stderr).toMatch(
      /^\S+Z error --bootstrap or --join must .* data-a of server a is empty: --bootstrap /,
    )
    expect(stderr.trimEnd().split('\n')).toHaveLength(1)
    expect([status, stdout]).toEqual([1, ''])
  })

  test.each(['false', '0', '', 'FALSE'])(
    'a start without bootstrap because of %j in the environment',
    async (no) => {
      const args = store.serveArguments('a').filter((arg) => arg !== '--bootstrap')
      const environment = {
        KONTIKI_BOOTSTRAP: no,
        KONTIKI_JOIN: no,
      }
      const { status, stderr } = await store.run(args, '', environment)
      expect(stderr).toMatch(/^\S+Z error --bootstrap or --join must .*\n$/)
      expect(status).toBe(1)
    },
  )

  test('a damaged directory, with file and offset', async () => {
    mkdirSync(join(store.workplace.folder, 'data-a'))
    writeFileSync(join(store.workplace.folder, 'data-a', 'identity.json'), '{"broken')
    const { status, stderr } = await store.run(store.serveArguments('a'))
    expect(stderr).toMatch(/^\S+Z error .*data-a\/identity\.json.*\n$/)
    expect(status).toBe(1)
  })
})

describe('wrong usage is status 2:', () => {
  test('a misspelt option', async () => {
    const { status, stdout, stderr } = await store.workplace.run(['serve', '--idd', 'a'])
    expect(stderr).toMatch(/^kontiki: .*\nkontiki: see kontiki serve --help\n$/)
    expect(stderr).toContain("unknown option '--idd'")
    expect([status, stdout]).toEqual([2, ''])
  })

  test('to bootstrap a cluster and to join one', async () => {
    const { status, stderr } = await store.run(store.serveArguments('a', '--join'))
    expect(stderr).toMatch(/^kontiki: .*'--bootstrap' cannot be used with option '--join'\n/)
    expect(status).toBe(2)
    const mixed = await store.run(store.serveArguments('a'), '', { KONTIKI_JOIN: 'true' })
    expect(mixed.stderr).toContain(
      "option '--bootstrap' cannot be used with environment variable 'KONTIKI_JOIN'\n",
    )
    expect(mixed.status).toBe(2)
  })

  test.each(['KONTIKI_BOOTSTRAP', 'KONTIKI_JOIN'])(
    '%s with another value than yes or no',
    async (variable) => {
      const args = store.serveArguments('a').filter((arg) => arg !== '--bootstrap')
      const { status, stderr } = await store.run(args, '', { [variable]: 'maybe' })
      expect(stderr).toContain(`kontiki: ${variable} is "maybe"; use 1 or true to turn it on,`)
      expect(status).toBe(2)
    },
  )

  test('a heartbeat interval that is not below the election timeout', async () => {
    const args = store.serveArguments('a', '--heartbeat', '200ms')
    const { status, stderr } = await store.run(args)
    expect(stderr).toMatch(/^kontiki: --heartbeat must be below --election-timeout\n/)
    expect(status).toBe(2)
  })
})

describe('elections in the log', () => {
  const candidacy = { role: 'preCandidate' as const, term: 3, why: 'the election timed out' }
  const line = 'became preCandidate in term 3: the election timed out'

  test('are logged in full, then every ten seconds with their number', () => {
    const lines = new ElectionLines()
    const logged = [0, 1, 2, 3, 4, 10, 10.003, 20].map((s) => lines.line(candidacy, s * 1000))
    expect(logged).toEqual([
      ...[line, line, line, line, null, null, null],
      `${line} (no leader for 20 s, 8 elections started)`,
    ])
  })

  test('are logged in full again after there was a leader', () => {
    const lines = new ElectionLines()
    for (let i = 0; i < 10; i++) lines.line(candidacy, i)
    expect(lines.line(candidacy, 10)).toBe(null)
    expect(lines.isStuck).toBe(true)
    lines.resetCandidacies()
    expect(lines.line(candidacy, 11)).toBe(line)
    expect(lines.isStuck).toBe(false)
    for (let i = 0; i < 10; i++) lines.line(candidacy, i)
    const leader = { role: 'leader' as const, term: 4, why: 'votes of a, b' }
    expect(lines.line(leader, 12)).toBe('became leader in term 4: votes of a, b')
    expect(lines.line(candidacy, 13)).toBe(line)
  })
})
