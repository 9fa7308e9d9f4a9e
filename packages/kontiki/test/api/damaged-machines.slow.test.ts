/** Repairs of on-disk state machines, in simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { SectorFile } from '../../../testing/src/sim/disk/files.ts'
import { DiskSession } from '../../../testing/src/sim/disk/session.ts'
import { LedgerFiles } from '../../../testing/src/sim/workloads/ledger-files.ts'
import { Replica } from '../../src/consensus/replica/index.ts'
import { termMargin } from '../../src/consensus/storage/index.ts'
import { decodeFromReplica } from '../../src/consensus/wire/index.ts'
import { Ledgers } from './simulated-ledgers.ts'

/** Server b has a copy of the files of a. All servers have had equal results since. */
async function withCopy(comparedIndex: number | null): Promise<Ledgers> {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  ledgers.comparedIndex = comparedIndex
  await cluster.close('b')
  await ledgers.add(2)
  await cluster.admin().takeSnapshot(cluster.addresses.a as string)
  await cluster.close('a')
  await ledgers.open('a')
  await cluster.admin().transferLeadership('a')
  await ledgers.open('b')
  await ledgers.reach(5)
  await ledgers.add(4)
  return ledgers
}

test('a copy and its source do not outvote the only other files', async () => {
  const ledgers = await withCopy(null)
  for (const id of ['a', 'b']) ledgers.filesOf(id).lines.shift()
  await ledgers.add(8)
  expect(ledgers.replaced).toEqual([])
  expect(ledgers.filesOf('c').lines).toHaveLength(17)
  expect(ledgers.warnings.filter((line) => line.includes('DIVERGED'))).toEqual([
    expect.stringContaining('a, b against c'),
  ])
})

test('a copy and its source get the other files after both have lost their own', async () => {
  const ledgers = await withCopy(null)
  for (const id of ['a', 'b']) ledgers.filesOf(id).lines.shift()
  await ledgers.add(8)
  const right = [...ledgers.filesOf('c').lines]
  for (const id of ['a', 'b']) await ledgers.cluster.close(id)
  for (const id of ['a', 'b']) ledgers.loseFiles(id)
  await ledgers.open('a', 'b')
  await ledgers.reach(17)
  for (const id of ['a', 'b', 'c']) expect(ledgers.filesOf(id).lines).toEqual(right)
  expect(ledgers.replaced).not.toContain('c')
})

test('a second repair replaces the files that the first has quarantined', async () => {
  const ledgers = await Ledgers.start()
  for (const _ of [1, 2]) {
    await ledgers.cluster.close('c')
    await ledgers.open('c')
    await ledgers.reach(3)
    ledgers.loseFiles('c')
    await ledgers.reach(3)
  }
  expect(ledgers.replaced.join()).toBe('c,c')
})

test('files with an entry that the log lacks are replaced at the start', async () => {
  const ledgers = await Ledgers.start()
  await ledgers.cluster.close('c')
  ledgers.filesOf('c').lines.push([1000, 0])
  await ledgers.open('c')
  await ledgers.reach(3)
  expect(ledgers.replaced).toEqual(['c'])
  expect(ledgers.warnings.join()).toContain('have entry 1000, which the log lacks')
})

test('a copy is independent once all of it was compared', async () => {
  const ledgers = await withCopy(1)
  ledgers.filesOf('c').lines.shift()
  await ledgers.add(3)
  await ledgers.reach(12)
  expect(ledgers.replaced).toEqual(['c'])
})

test('diverged files are replaced after a crash that follows the fetch of the state', async () => {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  const snapshots = () =>
    [...cluster.diskOf('c').files.keys()].filter((name) => name.endsWith('.snap')).join()
  const before = snapshots()
  ledgers.filesOf('c').lines.shift()
  await cluster.sleep(1100)
  await ledgers.add(1)
  await cluster.waitFor('the fetched snapshot', () => snapshots() !== before)
  cluster.kill('c')
  expect(ledgers.replaced).toEqual([])
  await ledgers.open('c')
  await ledgers.reach(4)
  expect(ledgers.replaced).toEqual(['c'])
})

test.each([
  { release: 'this release', repairs: 1 },
  { release: '0.6.0', repairs: 2 },
])(
  'files that diverge again after a repair by $release are replaced $repairs times',
  async (one) => {
    const ledgers = await Ledgers.start()
    const { cluster } = ledgers
    ledgers.filesOf('c').lines.shift()
    await ledgers.add(3)
    await ledgers.reach(6)
    await cluster.close('c')
    // Release 0.6.0 records only the time.
    const time = new TextEncoder().encode(`${Date.UTC(2100, 0)}\n`)
    if (one.release === '0.6.0') cluster.diskOf('c').files.set('diverged', new SectorFile(time))
    await ledgers.open('c')
    const errors: unknown[] = []
    cluster.running.get('c')?.on('error', ({ name }) => errors.push(name))
    await ledgers.reach(6)
    ledgers.filesOf('c').lines.shift()
    await ledgers.add(10)
    expect(ledgers.replaced).toHaveLength(one.repairs)
    expect(errors).toEqual(one.repairs === 1 ? ['DivergenceError'] : [])
  },
)

/** Servers a and b have intact logs, and no files. */
async function withOnlyFilesOnC(damageC: (files: Map<string, SectorFile>) => void) {
  const ledgers = await Ledgers.start()
  for (const id of ['a', 'b', 'c']) ledgers.cluster.kill(id)
  for (const id of ['a', 'b']) ledgers.loseFiles(id)
  damageC(ledgers.cluster.diskOf('c').files)
  await ledgers.open('a', 'b', 'c')
  return ledgers
}

test('a stale member keeps its files while the leader has none', async () => {
  const mark = new SectorFile(new Uint8Array())
  const ledgers = await withOnlyFilesOnC((files) => files.set('older-copy', mark))
  await ledgers.cluster.leader()
  await ledgers.cluster.sleep(10_000)
  expect([ledgers.replaced, ledgers.filesOf('c').lines.length]).toEqual([[], 3])
})

test('a leader without files rebuilds the log of the server that has the only ones', async () => {
  const ledgers = await withOnlyFilesOnC((files) => {
    for (const name of files.keys()) if (name.endsWith('.log')) files.delete(name)
  })
  await ledgers.reach(3)
  expect(ledgers.replaced.sort()).toEqual(['a', 'b'])
})

async function hasRebuiltLog({ cluster }: Ledgers): Promise<boolean> {
  return (await cluster.leader()).status().term >= termMargin
}

test('two running servers that lose their files keep their logs', async () => {
  const ledgers = await Ledgers.start()
  for (const id of ['a', 'b']) ledgers.loseFiles(id)
  await ledgers.add(3)
  await ledgers.reach(6)
  expect(await hasRebuiltLog(ledgers)).toBe(false)
  expect(ledgers.warnings.filter((line) => /^a RE/.test(line))).toEqual([
    expect.stringMatching(/REBUILD.*keeps its log.*were deleted/),
    expect.stringMatching(/REPAIRED.*were deleted/),
  ])
})

test('two running servers that lose their directories first write their logs again', async () => {
  const ledgers = await Ledgers.start()
  for (const id of ['a', 'b']) {
    ledgers.loseFiles(id)
    ledgers.cluster.diskOf(id).files.clear()
  }
  await ledgers.reach(3)
  expect(await hasRebuiltLog(ledgers)).toBe(false)
})

test('the only intact files spread, although their server has the shortest log', async () => {
  const ledgers = await Ledgers.start()
  await ledgers.cluster.close('c')
  await ledgers.add(2)
  for (const id of ['a', 'b']) {
    ledgers.cluster.kill(id)
    ledgers.loseFiles(id)
  }
  await ledgers.open('a', 'b')
  await ledgers.cluster.sleep(15_000)
  expect(ledgers.replaced).toEqual([])
  await ledgers.open('c')
  await ledgers.reach(5)
  expect(await hasRebuiltLog(ledgers)).toBe(false)
})

test('a server with a damaged log keeps its intact files', async () => {
  const ledgers = await Ledgers.start()
  await ledgers.add(2)
  await ledgers.cluster.close('c')
  ledgers.cluster.diskOf('c').files.delete('segment-0000000001.log')
  await ledgers.open('c')
  await ledgers.add(1)
  await ledgers.reach(6)
  expect([await hasRebuiltLog(ledgers), ledgers.replaced]).toEqual([true, []])
})

test('old files give their space to those of a durable snapshot', async () => {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  await cluster.close('c')
  await ledgers.add(2)
  for (const id of ['a', 'b']) {
    await cluster.admin().takeSnapshot(cluster.addresses[id] as string)
    await cluster.close(id)
    await ledgers.open(id)
  }
  const files = ledgers.filesOf('c')
  const port = files.port.bind(files)
  const error = cluster.diskOf('c').error('ENOSPC', 'restoring')
  files.port = (opener) => ({ ...port(opener), restore: (_, done) => done({ error }) })
  await ledgers.open('c')
  await ledgers.reach(5)
  expect([await hasRebuiltLog(ledgers), ledgers.replaced]).toEqual([false, ['c']])
})

test('a server without space for the fetched files names their size, and waits', async () => {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  const { port } = LedgerFiles.prototype
  const spy = vi.spyOn(LedgerFiles.prototype, 'port')
  onTestFinished(() => spy.mockRestore())
  const error = cluster.diskOf('c').error('ENOSPC', 'restoring')
  let attempts = 0
  spy.mockImplementation(function (this: LedgerFiles, opener) {
    const own = port.call(this, opener)
    return {
      ...own,
      restore: (chunks, done) => (++attempts <= 3 ? done({ error }) : own.restore(chunks, done)),
    }
  })
  const failure = () => cluster.running.get('c')?.status().snapshotFailure
  ledgers.loseFiles('c')
  await cluster.waitFor('the second attempt', () => attempts === 2)
  expect(failure()).toMatch(/disk of c has no space .* needs about \d+ .*; free some space/)
  expect(ledgers.warnings).toContainEqual(expect.stringContaining(`SNAPSHOT_FAILED ${failure()}`))
  await cluster.waitFor('the last attempt', () => attempts === 4)
  await ledgers.reach(3)
  expect(failure()).toBeUndefined()
})

test.each([
  ['ENOSPC', 'DISK_FULL', /disk of c has no space .* needs about \d+ .*; free some space/],
  ['EIO', 'SNAPSHOT_FAILED', /c cannot store .*EIO/],
] as const)(
  'a fetch that fails with %s names that cause until it ends',
  async (cause, code, text) => {
    const ledgers = await Ledgers.start()
    const { cluster } = ledgers
    const disk = cluster.diskOf('c')
    const { createTemporary } = DiskSession.prototype
    const spy = vi.spyOn(DiskSession.prototype, 'createTemporary')
    onTestFinished(() => spy.mockRestore())
    let attempts = 0
    // Each attempt stores all parts, and then fails.
    spy.mockImplementation(function (this: DiskSession, name) {
      const file = createTemporary.call(this, name)
      if (this.path !== disk.path) return file
      file.sync = (done) => {
        attempts += 1
        done(disk.error(cause, 'syncing'))
      }
      return file
    })
    ledgers.loseFiles('c')
    await cluster.waitFor('the first attempt', () => attempts > 0)
    const lines = new Set<string | null | undefined>()
    await cluster.waitFor('three more attempts', () => {
      lines.add(cluster.running.get('c')?.status().cluster?.waiting)
      return attempts > 3
    })
    for (const line of lines) expect(line).toMatch(text)
    expect([...lines].join()).not.toContain('backup')
    const warnings = ledgers.warnings.filter((line) => text.test(line))
    expect(warnings).toEqual([expect.stringContaining(`c ${code} `)])
    spy.mockRestore()
    await ledgers.reach(3)
  },
)

test('the log stays while the requests for the state are lost', async () => {
  const ledgers = await Ledgers.start()
  const { receive } = Replica.prototype
  const spy = vi.spyOn(Replica.prototype, 'receive')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(function (this: Replica, bytes, from) {
    const { kind } = decodeFromReplica(bytes, from, this.id)
    if (kind !== 'stateRequest') receive.call(this, bytes, from)
  })
  ledgers.loseFiles('c')
  await ledgers.cluster.sleep(15_000)
  spy.mockRestore()
  await ledgers.reach(3)
  expect([await hasRebuiltLog(ledgers), ledgers.replaced]).toEqual([false, ['c']])
})
