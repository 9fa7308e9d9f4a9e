/**
 * `kontiki recover`: its report on the remaining directories, and the new directory that it
 * creates.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { NodeDisk, ReadOnlyDisk } from 'kontiki/internal/cluster/disk/index.js'
import {
  decodeConfiguration,
  type Entry,
  makeConfiguration,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  type Inspection,
  incarnationOfLog,
  inspectDirectory,
  snapshotContent,
} from 'kontiki/internal/consensus/storage/index.js'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Ended, Workplace } from '../../../../test/harness/running.ts'
import { writeTermBound } from '../../../kontiki/src/consensus/storage/directory-files.ts'
import { planRecovery, type Survivor } from '../../src/commands/recovery-plan.ts'
import { entriesOf, makeDirectory, snapshotBytes } from '../data-directory.ts'
import { Store } from '../store.ts'

let workplace: Workplace
beforeEach(() => {
  workplace = new Workplace()
})
afterEach(() => workplace.remove())

const recover = (...args: readonly string[]): Promise<Ended> => workplace.run(['recover', ...args])

async function make(serverId: string, ...entries: readonly string[]): Promise<void> {
  const content = { serverId, currentTerm: 4, votedFor: 'b', entries: entriesOf(...entries) }
  await makeDirectory(join(workplace.folder, serverId), content)
}

function look(name: string): Inspection {
  return inspectDirectory(new ReadOnlyDisk(join(workplace.folder, name)), crc32)
}

function bytesOf(name: string): string[] {
  const folder = join(workplace.folder, name)
  return readdirSync(folder).map((file) => {
    return `${file} ${readFileSync(join(folder, file)).toString('base64')}`
  })
}

function confirmationIn({ stdout }: Ended): string {
  return /--confirm (\S+)\n$/.exec(stdout)?.[1] ?? ''
}

const where = ['--into', 'new', '--address', 'h:1']

describe('without a confirmation', () => {
  test('it shows what is there and what would be lost, and changes nothing', async () => {
    await make('b', '1:three', '1:x', '2:y')
    const before = bytesOf('b')
    const { status, stdout, stderr } = await recover('b', ...where)
    expect([status, stderr]).toEqual([0, ''])
    const [title, row, , ...lines] = stdout.split('\n')
    expect(title).toMatch(/^server +directory +term +last entry +snapshot$/)
    expect(row).toMatch(/^b +b +4 +3@2 +none +the most complete: will be used$/)
    expect(lines.slice(0, 4)).toEqual([
      'the voters were a, b, c; there is no directory of a, c',
      'LOST: all entries that were committed after entry 3 of term 2, if any; ' +
        'only a, c can have them',
      'kept: all entries up to entry 3 of term 2, committed or not',
      'the new cluster will have a new id and one voter, b; b will not be changed',
    ])
    expect(stdout).toMatch(/\nnothing was changed\. .*\n.* --confirm b-3@2-[0-9a-f]{6}\n$/)
    expect(bytesOf('b')).toEqual(before)
    expect(existsSync(join(workplace.folder, 'new'))).toBe(false)
  })

  test('it chooses the latest of several logs, and reports if nothing is lost', async () => {
    await make('a', '1:four', '1:x', '1:y')
    await make('c', '1:four', '2:x')
    const { stdout } = await recover('a', 'c')
    expect(stdout).toMatch(/^a +a +4 +3@1 +none$/m)
    expect(stdout).toMatch(/^c +c +4 +2@2 +none +the most complete/m)
    expect(stdout).toMatch(/^the voters were a, b, c, d; there is no directory of b, d$/m)
    expect(stdout).toMatch(/^no committed entry is lost: /m)
  })

  test('it names the old and the new voters if the log ends within a change', async () => {
    await make('a', '1:x', '1:joint')
    await make('c', '1:x')
    const { stdout } = await recover('a', 'c')
    expect(stdout).toContain(
      '\nthe voters were changing from a, b, c to a, b, d; there is no directory of b, d\n' +
        'LOST: all entries that were committed after entry 2 of term 1, if any; only b, d can ' +
        'have them\n',
    )
  })

  test('it refuses if there is no need, or if the directories do not match', async () => {
    await make('a', '1:three', '1:x')
    await make('b', '1:three')
    await make('n', '1:noop')
    await make('e')
    await make('d', '1:three')
    const segment = join(workplace.folder, 'd', 'segment-0000000001.log')
    const bytes = readFileSync(segment)
    bytes[600] = (bytes[600] as number) ^ 1
    writeFileSync(segment, bytes)
    const refusals: [readonly string[], string | RegExp][] = [
      [['a', 'b'], 'no recovery is needed, because a, b are a majority; start these servers'],
      [['a', 'a'], 'a and a both belong to server a'],
      [['a', 'e'], 'e has never received the data of a cluster; leave it out'],
      [['n'], 'n has no list of voters'],
      [['.'], '. holds no log'],
      [['none'], 'cannot read none: ENOENT: no such file or directory'],
      [['d'], 'no directory has an intact copy of any entry; restore a backup'],
      [['a', '--confirm', 'yes', ...where], /^--confirm must be a-2@1-\w{6}; it is yes$/],
    ]
    for (const [args, complaint] of refusals) {
      const { status, stdout, stderr } = await recover(...args)
      const message = stderr.replace(/^kontiki recover: /, '').trimEnd()
      if (typeof complaint === 'string') expect(message).toBe(complaint)
      else expect(message).toMatch(complaint)
      expect([status, stdout]).toEqual([1, ''])
    }
    expect(readdirSync(workplace.folder)).not.toContain('new')
  })
})

describe('with its confirmation', () => {
  test('it creates a directory with everything that was there, and a single voter', async () => {
    const content = {
      ...{ serverId: 'b', currentTerm: 7, votedFor: 'c' },
      entries: entriesOf('1:a', '1:b', '2:x', '3:y').slice(2),
      snapshot: { lastIndex: 2, lastTerm: 1 },
    }
    await makeDirectory(join(workplace.folder, 'b'), content)
    const before = bytesOf('b')
    const confirmation = confirmationIn(await recover('b'))
    const { status, stdout } = await recover('b', ...where, '--confirm', confirmation)
    expect(status).toBe(0)
    const made = look('new')
    expect(stdout).toContain(`new is server b of the new cluster ${made.cluster.value?.clusterId}.`)
    expect(stdout).toContain('had TLS or a secret, pass that setting too')
    expect(made.identity.value?.serverId).toBe('b')
    expect(made.identity.value?.logId).not.toBe(look('b').identity.value?.logId)
    expect(made.snapshot.value).toEqual(look('b').snapshot.value)
    const copied = snapshotContent(
      new ReadOnlyDisk(join(workplace.folder, 'new')),
      made.snapshot.value as NonNullable<typeof made.snapshot.value>,
      crc32,
    )
    expect(Buffer.compare(Buffer.concat([...copied]), snapshotBytes)).toBe(0)
    const log = made.log.value
    expect(log).toMatchObject({ currentTerm: 8, votedFor: 'b', lastIndex: 5, lastTerm: 8 })
    expect(log?.entries.slice(0, 2)).toEqual(content.entries)
    const last = log?.entries.at(-1) as Entry
    expect(decodeConfiguration(last.command)).toMatchObject({
      ...{ voters: ['b'], votersOld: null, learners: [] },
      addresses: new Map([['b', 'h:1']]),
      incarnations: new Map([['b', expect.any(Number)]]),
    })
    expect(bytesOf('b')).toEqual(before)
  })

  test('it never writes into an existing directory, and needs an address', async () => {
    await make('b', '1:three')
    const confirm = ['--confirm', confirmationIn(await recover('b'))]
    mkdirSync(join(workplace.folder, 'new'))
    writeFileSync(join(workplace.folder, 'new', 'thesis.txt'), 'mine')
    expect((await recover('b', ...where, ...confirm)).stderr).toBe(
      'kontiki recover: --into new is not empty\n',
    )
    expect((await recover('b', ...confirm)).stderr).toBe(
      'kontiki recover: --confirm also needs --into and --address\n',
    )
    const nowhere = await recover('b', '--into', 'other', '--address', 'h', ...confirm)
    expect(nowhere.stderr).toMatch(/^kontiki: .* h: an address has the form host:port\.\n/)
    expect(nowhere.status).toBe(2)
    writeFileSync(join(workplace.folder, 'file'), '')
    const file = await recover('b', '--into', 'file', '--address', 'h:1', ...confirm)
    expect(file.stderr).toBe('kontiki recover: cannot use --into file: ENOTDIR: not a directory\n')
    const nameless = await recover('b', '--id', 'a b', '--into', 'other', ...confirm)
    expect(nameless.stderr).toContain('"a b" is not a valid server name; a name starts with')
    expect([nameless.status, nameless.stdout]).toEqual([2, ''])
    expect(readdirSync(join(workplace.folder, 'new'))).toEqual(['thesis.txt'])
  })
})

describe('a cluster that has lost its majority', () => {
  let store: Store
  beforeEach(async () => {
    store = await Store.make()
  })
  afterEach(() => store.remove())

  test('continues as a new one with the data of one server, and rejects the old one', async () => {
    await store.startAll()
    expect((await store.run(['kv', 'incr', 'n', '41'])).status).toBe(0)
    const survivor = await store.leader()
    const address = store.addresses.get(survivor) as string
    const others = [...store.addresses.keys()].filter((name) => name !== survivor)
    const inUse = await store.run(['recover', `data-${survivor}`])
    expect(inUse.stderr).toMatch(/^kontiki recover: data-\w is in use by process \d+; .*\n$/)
    for (const name of store.addresses.keys()) await store.kill(name)
    const directory = `data-${survivor}`
    const confirmation = confirmationIn(await store.run(['recover', directory]))
    const place = ['--into', 'new', '--address', address, '--confirm', confirmation]
    expect((await store.run(['recover', directory, ...place])).status).toBe(0)
    const only = ['--servers', `${survivor}=${address}`]
    const serve = ['serve', '--id', survivor, ...only, '--data-dir', 'new']
    const run = store.workplace.start(serve)
    await run.says(/became leader/)
    expect((await store.run(['kv', 'incr', 'n', ...only])).stdout).toBe('42\n')
    // A server of the old cluster returns: neither accepts the other as a member.
    const [old] = others as [string]
    await store.start(old)
    expect((await store.run(['kv', 'incr', 'n', ...only])).stdout).toBe('43\n')
    const { status, stdout } = await store.run(['status', ...only])
    expect(status).toBe(0)
    expect(stdout).toMatch(new RegExp(`^${survivor} leads in term \\d+, with 1 of 1 voter$`, 'm'))
    run.child.kill('SIGTERM')
    expect((await run.ended).status).toBe(0)
  })
})

test('damaged directories give each entry that has an intact copy, or name the lost', async () => {
  const entries = entriesOf('1:three', '1:x', '1:y', '1:z')
  // Sector 0 is the header, and each further sector has one entry.
  for (const [serverId, sectors] of Object.entries({ a: [2, 3], b: [0, 1, 3], c: [1, 2] })) {
    const folder = join(workplace.folder, serverId)
    await makeDirectory(folder, {
      serverId,
      currentTerm: 1,
      votedFor: 'a',
      entries,
      isSavedSingly: true,
    })
    const segment = join(folder, 'segment-0000000001.log')
    const bytes = readFileSync(segment)
    for (const sector of sectors) bytes.fill(0, sector * 512, sector * 512 + 512)
    writeFileSync(segment, bytes)
  }
  expect((await recover('a', 'b')).stdout).toContain(
    'LOST: all entries after entry 2 of term 1, because there is no intact copy of entry 3\n',
  )
  const plan = await recover('a', 'b', 'c')
  expect(plan.stdout).toContain(
    'from a: entry 1\nfrom b: entry 2\nfrom c: entry 3\nfrom a: entry 4\nno committed entry is',
  )
  await recover('a', 'b', 'c', ...where, '--confirm', confirmationIn(plan))
  const recovered = look('new').log.value?.entries.slice(1, 4)
  expect(recovered?.map(({ command }) => Buffer.from(command).toString())).toEqual(['x', 'y', 'z'])
})

test('a directory that was given up, and is not rebuilt, does not count as a voter', async () => {
  await make('a', '1:three', '1:x', '2:y')
  const { identity, log } = look('a')
  const logId = identity.value?.logId as string
  const disk = new NodeDisk(join(workplace.folder, 'a'))
  const lastTerm = log.value?.lastTerm as number
  const isLeftOut = async (rebuildTerm: number, isClearing = false): Promise<boolean> => {
    writeTermBound(disk, logId, { below: 99, rebuildTerm, isClearing }, crc32)
    const { stderr } = await recover('a')
    return stderr.includes(
      'a has discarded its damaged log, and not received it again; name another directory',
    )
  }
  expect(await isLeftOut(lastTerm + 1)).toBe(true)
  const { stdout } = await workplace.run(['inspect', 'a'])
  expect(stdout).toContain(`votes again with an entry of term ${lastTerm + 1} or later`)
  expect(await isLeftOut(lastTerm)).toBe(false)
  expect(await isLeftOut(0)).toBe(false)
  expect(await isLeftOut(0, true)).toBe(true)
})

/** The parts of a directory's content on which a plan is based. */
function survivorWith(serverId: string, parts: Partial<Survivor>, lastIndex: number): Survivor {
  return {
    path: `data-${serverId}`,
    serverId,
    logId: serverId.repeat(32),
    clusterId: 'x',
    log: { currentTerm: 2, lastIndex, lastTerm: 1 } as Survivor['log'],
    inspection: {} as Inspection,
    configuration: null,
    ...parts,
  }
}

describe('if the latest log ends within a change of the voters', () => {
  const planOf = (
    [votersOld, voters]: readonly [string, string],
    left: string,
  ): ReturnType<typeof planRecovery> => {
    const configuration = makeConfiguration([...voters], [...votersOld], [], new Map())
    return planRecovery([...left].map((id, i) => survivorWith(id, { configuration }, 9 - i)))
  }

  test.each([
    // b and d may have committed the new configuration, and everything after it, alone.
    [['abc', 'abd'], 'ac', false],
    // b and c may have elected a server without the change, and continued as before.
    [['abc', 'abd'], 'ad', false],
    [['abcd', 'abcdef'], 'ab', false],
    // The new group needs one of these. b and c, the majority of the old one, do not.
    [['abc', 'abcde'], 'ade', false],
    // Every majority of either group contains one of them.
    [['abcd', 'abef'], 'ab', true],
    [['abcd', 'abc'], 'ab', true],
    [['abcde', 'abcdef'], 'abc', true],
  ] as const)('from and to %j, with %s left: nothing is lost: %s', (change, left, expected) => {
    expect(planOf(change, left).losesNothing).toBe(expected)
  })
})

test('if servers can be started, it names the members that have to be removed', () => {
  const addresses = new Map([
    ['a', 'host:1'],
    ['d', '127.0.0.1:0'],
  ])
  const configuration = makeConfiguration(['a', 'b', 'c'], null, ['d'], addresses)
  const survivors = ['a', 'b'].map((id) => survivorWith(id, { configuration }, 9))
  expect(() => planRecovery(survivors)).toThrow(
    'no recovery is needed, because a, b are a majority; start these servers, and remove the ' +
      "members whose address cannot be used: kontiki member remove 'd'",
  )
})

test('a directory that its server has replaced by another does not count as a voter', () => {
  const logs = { a: 'a0'.repeat(16), c: 'c0'.repeat(16), old: '0c'.repeat(16) }
  const incarnations = new Map([
    ['a', incarnationOfLog(logs.a)],
    ['c', incarnationOfLog(logs.c)],
  ])
  const configuration = {
    ...makeConfiguration(['a', 'b', 'c', 'd'], null, [], new Map()),
    incarnations,
  }
  const survivor = (serverId: string, logId: string, lastIndex: number): Survivor => {
    const path = `data-${logId.slice(0, 2)}`
    return survivorWith(serverId, { path, logId, configuration }, lastIndex)
  }
  const a = survivor('a', logs.a, 9)
  expect(planRecovery([a, survivor('c', logs.c, 5)]).losesNothing).toBe(true)
  expect(() => planRecovery([a, survivor('c', logs.old, 5)])).toThrow(
    'data-0c is outdated, because c has since been added with a new directory',
  )
})
