/** The background check notices replaced files on a real disk, also while it rests. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { noBytes } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import { FileRepair, openSegmentedLog, SmallFiles } from '../../src/consensus/storage/index.ts'
import { checksum, identity } from './harness.ts'

const [closed, current] = ['segment-0000000001.log', 'segment-0000000002.log']
const snapshot = 'snapshot-0000000000000001.snap'

/** An open log that is large enough for a rest of 60 steps. */
async function running() {
  const folder = fs.mkdtempSync(join(tmpdir(), 'kontiki-replaced-'))
  const disk = new NodeDisk(folder)
  // Each step of the check then ends before the next one begins.
  const openToRead = disk.openToRead.bind(disk)
  vi.spyOn(disk, 'openToRead').mockImplementation((name) => {
    const file = openToRead(name)
    file.read = (position, length, done) => done(null, file.readNow(position, length))
    return file
  })
  const files = new SmallFiles(disk)
  const options = { identity, checksum, random: new Random(1), soon: setImmediate }
  const log = openSegmentedLog(files, { ...options, segmentBytes: 2 ** 20 })
  log.recover()
  const older = new Map<string, Buffer>()
  for (let index = 1; index <= 4; index++) {
    const entries = [entry(index, 1, 'command', new Uint8Array(500_000).fill(index))]
    const batch = { currentTerm: 1, votedFor: null, truncateFrom: null, entries }
    await new Promise((done) => log.save([batch], done))
    if (index === 1) older.set(closed, fs.readFileSync(join(folder, closed)))
  }
  for (const byte of [1, 2]) {
    const writer = log.snapshots.begin('own', { lastIndex: 1, lastTerm: 1, configuration: noBytes })
    const content = new Uint8Array(500_000).fill(byte)
    await new Promise((done) => writer.append(content, done))
    await new Promise((done) => writer.finish(() => writer.publish(done)))
    if (byte === 1) older.set(snapshot, fs.readFileSync(join(folder, snapshot)))
  }
  const repair = new FileRepair(files, log, checksum)
  onTestFinished(async () => {
    repair.close()
    await new Promise((done) => log.close(done))
    fs.rmSync(folder, { recursive: true })
  })
  const check = (steps = 1) => Array.from({ length: steps }).flatMap(() => repair.step().problems)
  const read = (name: string) => fs.readFileSync(join(folder, name))
  const replace = (name: string, bytes: Uint8Array): void => {
    fs.writeFileSync(join(folder, 'copy'), bytes)
    fs.renameSync(join(folder, 'copy'), join(folder, name))
  }
  const overwrite = (name: string, bytes: Uint8Array): void => {
    fs.writeFileSync(join(folder, name), bytes)
    fs.utimesSync(join(folder, name), 1, 1)
  }
  expect(check(4)).toEqual([])
  return { check, read, replace, overwrite, older }
}

test.each([closed, current, snapshot])('a copy of %s with a wrong bit is found', async (name) => {
  for (const way of ['replace', 'overwrite'] as const) {
    const log = await running()
    const bytes = log.read(name)
    bytes[400_000] = (bytes[400_000] as number) ^ 1
    log[way](name, bytes)
    expect(log.check(), way).toEqual([expect.stringContaining(name)])
  }
})

test.each([closed, snapshot])('a stale copy of %s is found', async (name) => {
  const { check, replace, older } = await running()
  replace(name, older.get(name) as Buffer)
  expect(check()).toEqual([expect.stringContaining(name)])
})

test('an exact copy is damage only if the log has the file open', async () => {
  const { check, read, replace } = await running()
  for (const name of [closed, current, snapshot]) replace(name, read(name))
  expect(check(3)).toEqual([expect.stringMatching(/2\.log.*a copy has replaced the open file/)])
})
