/** The disk cannot read the intact copy of a small file during one start. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { NodeDisk, ReadOnlyDisk } from '../../src/cluster/disk/node-disk.ts'
import { openStore } from '../../src/index.ts'

/** Opens the store while a file is unreadable, and returns its number of successful starts. */
async function start(dataDir: string, unreadable?: string): Promise<number> {
  const read = (name: string): Uint8Array => {
    if (name !== unreadable) return readFileSync(join(dataDir, name))
    throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO', syscall: 'read' })
  }
  using _disk = vi.spyOn(NodeDisk.prototype, 'read').mockImplementation(read)
  using _readOnlyDisk = vi.spyOn(ReadOnlyDisk.prototype, 'read').mockImplementation(read)
  await using store = await openStore({ dataDir, segmentBytes: 8192, timeoutMs: 60_000 })
  return await store.increment('starts', 1)
}

async function usedDirectory(): Promise<string> {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const dataDir = join(workplace.folder, 'data')
  await start(dataDir)
  return dataDir
}

describe.each([
  ['identity.json', 'identity.copy'],
  ['cluster.json', 'cluster.copy'],
  ['machine', 'machine.copy'],
])('if %s', (name, copy) => {
  test('is intact, the server starts', async () => {
    expect(await start(await usedDirectory(), copy)).toBe(2)
  })

  test.each(['missing', 'damaged'])('is %s, the error blames the disk', async (fault) => {
    const dataDir = await usedDirectory()
    if (fault === 'missing') rmSync(join(dataDir, name))
    else writeFileSync(join(dataDir, name), '\0\0', { flag: 'r+' })
    await expect(start(dataDir, copy)).rejects.toThrow(RegExp(`${copy}: EIO.*check the disk`))
    expect(await start(dataDir)).toBe(2)
  })
})
