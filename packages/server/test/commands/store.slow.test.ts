/**
 * A store in normal use: three `kontiki serve` with `kontiki kv` and `kontiki status`, while a
 * leader is killed, all servers are restarted, and invalid requests are made.
 */
import { createHash, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import type { Ended } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { Store } from '../store.ts'

interface StatusJson {
  readonly leader: { readonly id: string; readonly term: number } | null
  readonly servers: readonly {
    readonly id: string
    readonly lag: number | null
    readonly status: {
      readonly role: string
      readonly term: number
      readonly digest: string
    } | null
    readonly error: { readonly code: string } | null
  }[]
}

const done = (stdout: string): Partial<Ended> => ({ status: 0, stdout, stderr: '' })

async function kv(store: Store, ...args: readonly string[]): Promise<Ended> {
  return store.run(['kv', ...args])
}

/**
 * Waits until the servers report the wanted status, and returns it. The leader may change at any
 * time.
 */
async function statusWhere(
  store: Store,
  isWanted: (seen: StatusJson) => boolean,
): Promise<StatusJson> {
  const isSo = ({ stdout }: Ended): boolean => isWanted(JSON.parse(stdout) as StatusJson)
  const { stdout } = await store.runUntil(['status', '--json', '--timeout', '500ms'], isSo)
  return JSON.parse(stdout) as StatusJson
}

describe('a store of three', () => {
  let store: Store
  beforeAll(async () => {
    store = await Store.make()
    await store.startAll()
  })
  afterAll(() => store.remove())

  test('contains what was put, and nothing else', async () => {
    expect(await kv(store, 'put', 'color', 'green')).toMatchObject({
      ...done(expect.stringMatching(/^version 1 index \d+\n$/) as unknown as string),
    })
    expect(await kv(store, 'get', 'color')).toMatchObject(done('green\n'))
    expect(await kv(store, 'get', 'shape')).toMatchObject({
      status: 3,
      stdout: '',
      stderr: 'kontiki kv: shape does not exist\n',
    })
    for (const consistency of ['linearizable', 'lease']) {
      const { stdout } = await kv(store, 'get', 'color', '--consistency', consistency, '--raw')
      expect(stdout).toBe('green')
    }
    // A follower has it a moment later.
    let stale: Ended
    do stale = await kv(store, 'get', 'color', '--consistency', 'stale')
    while (stale.status === 3)
    expect(stale).toMatchObject(done('green\n'))
  })

  test('makes conditional changes, and reports the current value after a conflict', async () => {
    await kv(store, 'put', 'lock', 'ada', '--expect-version', '0')
    const again = await kv(store, 'put', 'lock', 'eve', '--expect-version', '0', '--json')
    expect(again.status).toBe(3)
    expect(JSON.parse(again.stdout)).toMatchObject({
      kind: 'conflict',
      key: 'lock',
      current: { version: 1 },
    })
    expect(again.stderr).toMatch(/^kontiki kv: conflict: lock has version 1 index \d+; nothing .*/)
    expect((await kv(store, 'cas', 'lock', 'eve', 'bob')).status).toBe(3)
    expect((await kv(store, 'cas', 'lock', 'ada', 'bob')).status).toBe(0)
    const { modRevision } = JSON.parse((await kv(store, 'get', 'lock', '--json')).stdout)
    const index = String(modRevision)
    expect((await kv(store, 'delete', 'lock', '--expect-revision', '1')).status).toBe(3)
    expect((await kv(store, 'get', 'lock')).stdout).toBe('bob\n')
    expect(await kv(store, 'delete', 'lock', '--expect-revision', index)).toMatchObject(
      done('deleted\n'),
    )
    expect((await kv(store, 'delete', 'lock')).status).toBe(3)
  })

  test('takes and reports revisions', async () => {
    const json = async (...args: string[]) =>
      JSON.parse((await kv(store, ...args, '--json')).stdout)
    const first = (await json('put', 'rev', 'a')).modRevision
    expect(await json('put', 'rev', 'b', '--expect-revision', String(first))).toEqual({
      ...{ kind: 'changed', key: 'rev', version: 2, createRevision: first, modRevision: first + 1 },
    })
    expect((await kv(store, 'delete', 'rev', '--expect-revision', String(first))).status).toBe(3)
    const conditions = [{ key: 'rev', modRevision: first + 1 }]
    const removal = JSON.stringify({ if: conditions, do: [{ delete: 'rev' }] })
    const last = first + 2
    expect(await json('txn', removal)).toMatchObject({
      succeeded: true,
      revision: last,
    })
    const watch = store.workplace.start(
      ['kv', 'watch', 'rev', '--json', '--from-revision', String(last)],
      { KONTIKI_SERVERS: store.list },
    )
    await waitFor('the deletion', () => watch.stdout.endsWith('\n'))
    await watch.kill()
    expect(JSON.parse(watch.stdout)).toMatchObject({ modRevision: last })
  })

  test('prints the word revision on a terminal', async () => {
    const preload = 'data:text/javascript,process.stdout.isTTY=process.stderr.isTTY=true'
    const onTerminal = (...args: string[]) =>
      store.run(args, '', { NODE_OPTIONS: `--import=${preload}` })
    const put = ['kv', 'put', 'seen', 'a', '--expect-revision', '0']
    expect((await onTerminal(...put)).stdout).toMatch(/^version 1 revision \d+\n$/)
    expect((await onTerminal(...put)).stderr).toMatch(/seen has version 1 revision \d+;/)
  })

  test('deletes by prefix, and all keys only with --allow-empty', async () => {
    const puts = ['d', 'd/1', 'd/2', 'd0', 'e/1'].map((key) => ({ put: key, value: '' }))
    await kv(store, 'txn', JSON.stringify({ do: puts }))
    expect(await kv(store, 'delete', '', '--prefix')).toMatchObject({
      status: 2,
      stderr: expect.stringContaining('an empty prefix would delete all keys'),
    })
    expect(await kv(store, 'delete', 'd/', '--prefix')).toMatchObject(done('deleted 2 keys\n'))
    expect(await kv(store, 'delete', 'd/', '--prefix')).toMatchObject(done('deleted 0 keys\n'))
    expect(await kv(store, 'del', '--prefix', 'e/')).toMatchObject(done('deleted 1 key\n'))
    const left = (await kv(store, 'list', '--keys-only')).stdout.trimEnd().split('\n')
    expect(left).toEqual(expect.arrayContaining(['d', 'd0']))
    const { stdout } = await kv(store, 'delete', '', '--prefix', '--allow-empty', '--json')
    expect(JSON.parse(stdout)).toEqual({
      kind: 'deleted',
      prefix: '',
      deleted: left.length,
      revision: expect.any(Number),
    })
    expect(await kv(store, 'list')).toMatchObject(done(''))
  })

  test('counts and appends', async () => {
    expect((await kv(store, 'incr', 'hits')).stdout).toBe('1\n')
    expect((await kv(store, 'incr', 'hits', '41')).stdout).toBe('42\n')
    expect((await kv(store, 'incr', 'hits', '-50')).stdout).toBe('-8\n')
    await kv(store, 'append', 'story', 'once ')
    await kv(store, 'append', 'story', 'upon')
    expect((await kv(store, 'get', 'story')).stdout).toBe('once upon\n')
    const { status, stderr } = await kv(store, 'incr', 'story')
    expect(status).toBe(1)
    expect(stderr).toMatch(/^kontiki kv: incr story failed, and nothing was changed: .*number.*\n$/)
  })

  test('stores any bytes, from standard input and in encodings', async () => {
    const bytes = randomBytes(70_000)
    const file = join(store.workplace.folder, 'bytes.bin')
    writeFileSync(file, bytes)
    const base64 = bytes.toString('base64')
    await store.run(['kv', 'put', 'text', '-'], 'two\nlines\0\u00fc')
    expect((await kv(store, 'get', 'text', '--raw')).stdout).toBe('two\nlines\0\u00fc')
    await kv(store, 'put', 'bytes', '--encoding', 'base64', '--', base64)
    const read = JSON.parse((await kv(store, 'get', 'bytes', '--json')).stdout)
    expect(read).toMatchObject({ value: base64, encoding: 'base64' })
    const hex = (await kv(store, 'get', 'bytes', '--encoding', 'hex')).stdout
    expect(hash(Buffer.from(hex.trimEnd(), 'hex'))).toBe(hash(bytes))
    expect((await kv(store, 'list', 'text')).stdout).toBe('text\ttwo\\nlines\\x00\u00fc\n')
    expect((await kv(store, 'put', 'dash', '--', '-x')).status).toBe(0)
    expect((await kv(store, 'get', 'dash')).stdout).toBe('-x\n')
  })

  test('lists keys by prefix, page by page', async () => {
    for (const name of ['p/1', 'p/2', 'p/3', 'q/1']) await kv(store, 'put', name, `of ${name}`)
    expect((await kv(store, 'list', 'p/')).stdout).toBe('p/1\tof p/1\np/2\tof p/2\np/3\tof p/3\n')
    const part = await kv(store, 'list', 'p/', '--limit', '2', '--keys-only')
    expect(part).toMatchObject({
      status: 0,
      stdout: 'p/1\np/2\n',
      stderr: 'kontiki kv: there are more keys; continue with --after "p/2"\n',
    })
    const rest = await kv(store, 'list', 'p/', '--after', 'p/2', '--json')
    expect(JSON.parse(rest.stdout)).toEqual({
      kind: 'page',
      entries: [expect.objectContaining({ key: 'p/3', value: 'of p/3', encoding: 'text' })],
      next: null,
    })
    expect(rest.stderr).toBe('')
  })

  test('orders --after and the prefix by their bytes, as the store does', async () => {
    // In UTF-16, the order of these two is the reverse.
    const [low, high] = ['\uff5e', '\u{1f600}']
    await kv(
      store,
      'txn',
      JSON.stringify({ do: [`${low}1`, high].map((put) => ({ put, value: '' })) }),
    )
    expect(await kv(store, 'list', high, '--after', low, '--keys-only')).toMatchObject(
      done(`${high}\n`),
    )
    expect(await kv(store, 'list', low, '--after', high)).toMatchObject(done(''))
  })

  test('reports changes until it is interrupted', async () => {
    await kv(store, 'put', 'w/1', 'old')
    const { modRevision } = JSON.parse((await kv(store, 'get', 'w/1', '--json')).stdout)
    const watch = store.workplace.start(
      ['kv', 'watch', 'w/', '--prefix', '--from-revision', String(modRevision)],
      { KONTIKI_SERVERS: store.list },
    )
    await waitFor('the first change', () => watch.stdout === 'put\tw/1\told\n')
    await kv(store, 'put', 'w/2', 'a\nb')
    await kv(store, 'delete', 'w/1')
    const all = 'put\tw/1\told\nput\tw/2\ta\\nb\ndelete\tw/1\n'
    await waitFor('all changes', () => watch.stdout === all)
    watch.child.kill('SIGINT')
    expect(await watch.ended).toMatchObject({ status: 130, stderr: '' })
  })

  test('carries out transactions', async () => {
    const take = (name: string): string => {
      const change = { put: 'seat', value: name }
      const seat = { key: 'seat', version: 0 }
      return JSON.stringify({ if: [seat], do: [change], else: [{ get: 'seat' }] })
    }
    expect(await kv(store, 'txn', take('Ada'))).toMatchObject(done(''))
    expect(await store.run(['kv', 'txn', '-'], take('Bob'))).toMatchObject({
      status: 3,
      stdout: 'seat\tAda\n',
      stderr: 'kontiki kv: the conditions do not hold\n',
    })
    const wrong = await kv(store, 'txn', '{ "then": [] }')
    expect(wrong.stderr).toMatch(/^kontiki kv: the transaction may have "if", .*has "then"\n$/)
  })

  test('deletes the keys of a lease that has ended', async () => {
    const id = (await kv(store, 'lease', 'grant', '60s')).stdout.trim()
    await kv(store, 'put', 'leased', 'v', '--lease', id)
    expect((await kv(store, 'lease', 'keep-alive', id, '--once')).status).toBe(0)
    expect((await kv(store, 'lease', 'list')).stdout).toBe(`${id}\n`)
    expect(await kv(store, 'lease', 'revoke', id)).toMatchObject(done('revoked\n'))
    expect((await kv(store, 'get', 'leased')).status).toBe(3)
    expect((await kv(store, 'lease', 'keep-alive', id)).stderr).toBe(
      `kontiki kv: lease ${id} does not exist\n`,
    )
  })

  test('runs a command while it holds a lock, and returns its status', async () => {
    const script = 'console.log(process.env.KONTIKI_FENCING_TOKEN); process.exitCode = 7'
    const node = ['--', process.execPath, '-e', script]
    const first = await kv(store, 'lock', 'invoices', ...node)
    expect([first.status, first.stderr]).toEqual([7, ''])
    const holder = store.workplace.start(['kv', 'lock', 'invoices'], {
      KONTIKI_SERVERS: store.list,
    })
    await waitFor('the lock', () => holder.stdout !== '')
    expect(Number(holder.stdout)).toBeGreaterThan(Number(first.stdout))
    const busy = await kv(store, 'lock', 'invoices', '--timeout', '200ms')
    expect([busy.status, busy.stderr]).toEqual([3, 'kontiki kv: another client holds invoices\n'])
    holder.child.kill('SIGINT')
    expect((await holder.ended).status).toBe(130)
    // Its time to live is 10 s, so the lock was released.
    const next = await kv(store, 'lock', 'invoices', '--timeout', '5s', ...node)
    expect(next.status).toBe(7)
  })

  test('elects the next candidate when the leader resigns', async () => {
    const environment = { KONTIKI_SERVERS: store.list }
    const campaign = (name: string) => {
      return store.workplace.start(['kv', 'elect', 'job', '--candidate', name], environment)
    }
    const ada = campaign('Ada')
    await waitFor('Ada to lead', () => ada.stdout !== '')
    const observer = store.workplace.start(['kv', 'elect', 'job', '--observe'], environment)
    await waitFor('the observer', () => observer.stdout === `Ada\t${ada.stdout}`)
    const bob = campaign('Bob')
    await waitFor('Bob to wait', async () => {
      return (await kv(store, 'list', 'job/')).stdout.includes('Bob')
    })
    ada.child.kill('SIGTERM')
    await waitFor('Bob to lead', () => observer.stdout.endsWith(`Bob\t${bob.stdout}`))
    expect((await ada.ended).status).toBe(143)
    for (const { child } of [observer, bob]) child.kill('SIGINT')
    await Promise.all([observer.ended, bob.ended])
  })

  test('shows all of its servers, even if only one was named', async () => {
    const { servers } = await statusWhere(store, ({ leader, servers }) => {
      const roles = servers.map(({ id, status }) => [id === leader?.id, status?.role].join())
      return roles.sort().join(' ') === 'false,follower false,follower true,leader'
    })
    expect(servers.map(({ id }) => id)).toEqual(['a', 'b', 'c'])
    const only = store.addresses.get('b') as string
    const { stdout } = await store.runUntil(['status', '--servers', only], (ended) => {
      return /^\w leads in term \d+, with 3 of 3 voters$/m.test(ended.stdout)
    })
    const table = stdout.split('\n')
    expect(table[0]).toMatch(/^server +address +state +term +leader +commitIndex +lastApplied +lag/)
    expect(table.slice(1, 4).map((line) => line[0])).toEqual(['b', 'a', 'c'])
  })

  test.each<[readonly string[], number, RegExp]>([
    [['get', 'k', '--servers', 'none.txt'], 1, /^kontiki kv: cannot read none\.txt: .*\n$/],
    [['put', 'k', '--encoding', 'hex', '0g'], 1, /^kontiki kv: "0g" is not valid hex\n$/],
    [['put', 'k', '--encoding', 'base64', '%%'], 1, /^kontiki kv: "%%" is not valid base64\n$/],
    [['put', '', 'v'], 1, /^kontiki kv: put {2}failed, and nothing was changed: .*\n$/],
    [['get'], 2, /^kontiki: missing required argument 'key'\nkontiki: see kontiki kv --help\n$/],
    [['put', 'k'], 2, /^kontiki: missing required argument 'value'\n.*\n$/],
    [['put', 'k', 'v', '--expect-version', 'x'], 2, /whole number from 0 to \d+\.\n.*\n$/],
    [
      ['put', 'k', 'v', '--expect-version', '1', '--expect-revision', '1'],
      2,
      /cannot be used with/,
    ],
    [
      ['cas', 'k', '-', '-'],
      2,
      /^kontiki: only the new value can be read from standard input\n.*\n$/,
    ],
    [['delete', 'k', '--prefix', '--expect-revision', '1'], 2, /cannot be used with/],
    [['delete', 'k', '--allow-empty'], 2, /--allow-empty needs --prefix/],
    [['delete', 'key', 'space', '--prefix'], 2, /too many arguments/],
    [['incr', 'k', '1.5'], 2, /It must be a whole number/],
    [['get', 'k', '--consistency', 'strong'], 2, /Allowed choices are linearizable, lease, stale/],
    [['get', 'k', '--timeout', 'soon'], 2, /It must be a time such as 5s or 250ms/],
    [['list', '--limit', '0'], 2, /It must be a whole number from 1 to/],
    [['sing'], 2, /^kontiki: unknown command 'sing'/],
  ])('reports bad input in one or two lines: %j', async (args, status, complaint) => {
    const ended = await kv(store, ...args)
    expect(ended.stderr).toMatch(complaint)
    expect([ended.status, ended.stdout]).toEqual([status, ''])
  })

  test('refuses an input that is longer than a value before it is sent', async () => {
    const { status, stderr } = await store.run(['kv', 'put', 'k', '-'], 'x'.repeat(1_572_865))
    expect(stderr).toBe(
      'kontiki kv: standard input is too long: key and value must have less than 1572864 bytes\n',
    )
    expect(status).toBe(1)
  })
})

describe('a store with killed servers', () => {
  let store: Store
  beforeEach(async () => {
    store = await Store.make()
  })
  afterEach(() => store.remove())

  test('continues with a new leader, and with everything that was answered', async () => {
    await store.startAll()
    for (let i = 1; i <= 3; i++) expect((await kv(store, 'incr', 'n')).stdout).toBe(`${i}\n`)
    const killed = await store.leader()
    // These run while the leader dies, and right after. The user sees no error.
    const during = [kv(store, 'incr', 'n'), kv(store, 'put', 'k', 'v')]
    await store.kill(killed)
    expect((await Promise.all([...during, kv(store, 'get', 'n')])).map(({ stderr }) => stderr)) //
      .toEqual(['', '', ''])
    expect((await kv(store, 'incr', 'n')).stdout).toBe('5\n')
    const seen = await statusWhere(store, ({ leader }) => leader !== null && leader.id !== killed)
    const dead = seen.servers.find(({ id }) => id === killed)
    expect(dead).toMatchObject({ status: null, lag: null, error: { code: 'UNREACHABLE' } })
    await store.start(killed)
    await store.running.get(killed)?.says(/became follower in term \d+: \w leads/)
    expect((await kv(store, 'cas', 'n', '5', '6')).status).toBe(0)
    await expectAgreement(store)
  })

  test('has everything after all servers were killed', async () => {
    await store.startAll()
    await kv(store, 'put', 'k', 'kept')
    await kv(store, 'incr', 'n', '7')
    await Promise.all(['a', 'b', 'c'].map((name) => store.kill(name)))
    await store.startAll()
    expect((await kv(store, 'get', 'k')).stdout).toBe('kept\n')
    expect((await kv(store, 'incr', 'n')).stdout).toBe('8\n')
  })

  test('reports without a majority that it cannot answer, and the certain outcome', async () => {
    await store.startAll()
    await kv(store, 'put', 'first', 'v')
    await Promise.all(['a', 'b', 'c'].map((name) => store.kill(name)))
    await store.start('a')
    const short = ['--timeout', '400ms']
    const put = await kv(store, 'put', 'k', 'v', ...short, '--json')
    expect(put.status).toBe(1)
    expect(JSON.parse(put.stdout)).toMatchObject({
      error: { code: 'TIMEOUT', outcome: 'notApplied' },
    })
    expect(put.stderr).toMatch(
      /^kontiki kv: put k failed, and nothing was changed: .* within \d+ ms.*\n$/,
    )
    const get = await kv(store, 'get', 'k', ...short)
    expect([get.status, get.stdout]).toEqual([1, ''])
    expect(get.stderr).toMatch(/^kontiki kv: get k failed: the query was not answered .*\n$/)
    const { status, stdout } = await store.runUntil(['status'], (ended) => {
      return /^no leader: no server leads in term \d+; 1 of 3 voters answer$/m.test(ended.stdout)
    })
    expect(status).toBe(1)
    expect(stdout).toMatch(/^b +127\.0\.0\.1:\d+ +unreachable$/m)
    await store.kill('a')
    const none = await store.run(['status'])
    expect([none.status, none.stderr]).toEqual([1, ''])
    expect(none.stdout).toMatch(/^no leader: no server answers$/m)
  })

  test('reports a suspended leader as silent, and another one leads', async () => {
    await store.startAll()
    await kv(store, 'put', 'k', 'v')
    const stopped = await store.leader()
    store.running.get(stopped)?.child.kill('SIGSTOP')
    expect((await kv(store, 'append', 'k', 'w')).status).toBe(0)
    const seen = await statusWhere(store, ({ leader }) => leader !== null && leader.id !== stopped)
    const silent = seen.servers.find(({ id }) => id === stopped)
    expect(silent).toMatchObject({ status: null, error: { code: 'TIMEOUT' } })
    store.running.get(stopped)?.child.kill('SIGCONT')
    expect((await kv(store, 'get', 'k')).stdout).toBe('vw\n')
    await expectAgreement(store)
  })
})

/** Soon all servers have applied the same entries, and one leads. */
async function expectAgreement(store: Store): Promise<void> {
  await statusWhere(store, ({ leader, servers }) => {
    const states = new Set(servers.map(({ status }) => status?.digest))
    return leader !== null && states.size === 1 && servers.every(({ lag }) => lag === 0)
  })
}

function hash(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}
