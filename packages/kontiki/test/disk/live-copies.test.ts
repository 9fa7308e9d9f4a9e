/** The file `committed` tells the directory of a killed server from a copy of a running one. */
import {
  chmodSync,
  cpSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import { mayBeLiveCopy, SmallFiles, writeCommitted } from '../../src/consensus/storage/index.ts'

const segment = 'segment-0000000001.log'

async function written(isClosed: boolean): Promise<[original: string, copy: string]> {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  const [original, copy] = [join(root, 'original'), join(root, 'copy')]
  const disk = new SmallFiles(new NodeDisk(original))
  for (const name of [segment, 'identity.json']) writeFileSync(join(original, name), 'content')
  const progress = { index: 3, term: 1, sequence: 4, salt: 5, segment: 1, isClosed }
  await new Promise<void>((done) => writeCommitted(disk, progress, crc32, done))
  cpSync(original, copy, { recursive: true })
  return [original, copy]
}

const isLive = (path: string): boolean => mayBeLiveCopy(new NodeDisk(path), segment, crc32)

test('damage in place does not look like a copy', async () => {
  const [original, copy] = await written(false)
  writeFileSync(join(original, segment), 'damage')
  expect([isLive(original), isLive(copy)]).toEqual([false, true])
})

test('a new owner or mode does not look like a copy', async () => {
  const [original] = await written(false)
  const identity = join(original, 'identity.json')
  const { ctimeMs } = statSync(identity)
  const changeMode = (): number => {
    for (const name of [segment, 'identity.json']) chmodSync(join(original, name), 0o660)
    return statSync(identity).ctimeMs
  }
  await expect.poll(changeMode, { timeout: 10_000 }).not.toBe(ctimeMs)
  expect(isLive(original)).toBe(false)
})

test('a file committed with only three records still tells the original from a copy', async () => {
  const paths = await written(false)
  for (const path of paths) {
    writeFileSync(join(path, 'committed'), readFileSync(join(path, 'committed')).fill(0, 60))
  }
  expect(paths.map(isLive)).toEqual([false, true])
})

test('the copy of a closed server is no live copy', async () => {
  expect((await written(true)).map(isLive)).toEqual([false, false])
})

test('a live copy is recognized after only its changed files were put back', async () => {
  const [original, copy] = await written(false)
  renameSync(join(copy, segment), join(original, segment))
  expect(isLive(original)).toBe(true)
})

test('a live copy is recognized after it was written over the original', async () => {
  const [original, copy] = await written(false)
  const putBack = (): boolean => {
    for (const name of [segment, 'identity.json']) {
      writeFileSync(join(original, name), readFileSync(join(copy, name)))
    }
    return isLive(original)
  }
  // The clock of a file system has coarse ticks.
  await expect.poll(putBack, { timeout: 10_000 }).toBe(true)
})
