// The machine's disk: how files and names are made durable, and in which order.
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import type { FileSystem } from '../../src/cluster/disk/node-file.ts'
import type { DiskFile } from '../../src/consensus/ports/index.ts'
import { traced } from './traced.ts'

type Done = (error: Error) => void

let directory: string

beforeEach(() => {
  directory = fs.mkdtempSync(join(tmpdir(), 'kontiki-disk-'))
})

afterEach(() => fs.rmSync(directory, { recursive: true, force: true }))

function contents(name: string): Buffer {
  return fs.readFileSync(join(directory, name))
}

function writeDurably(
  file: DiskFile,
  bytes: Uint8Array[],
  position: number,
): Promise<Error | null> {
  return new Promise((done) => file.writeDurably(bytes, position, done))
}

function createLater(
  disk: NodeDisk,
  name: string,
  head: Uint8Array,
  size: number,
): Promise<[Error | null, DiskFile | null]> {
  return new Promise((done) => {
    disk.createLater(name, head, size, (error, file) => done([error, file]))
  })
}

describe('a new file', () => {
  test('is written under another name, synced and renamed, and then its name is synced', () => {
    const { system, calls } = traced(directory)
    const disk = new NodeDisk(directory, { system })
    disk.create('a', Buffer.from('head'), 8192)
    expect(calls).toEqual([
      'write a.tmp',
      'write a.tmp',
      'fsync a.tmp',
      'rename a.tmp a',
      'fsync .',
    ])
    expect(contents('a')).toEqual(Buffer.concat([Buffer.from('head'), Buffer.alloc(8188)]))
    expect(fs.readdirSync(directory)).toEqual(['a'])
  })

  test('that is created later has the same content, and is open', async () => {
    const disk = new NodeDisk(directory)
    const size = 3 * 1024 * 1024 + 100
    const [error, file] = await createLater(disk, 'a', Buffer.from('head'), size)
    expect(error).toBe(null)
    expect(contents('a')).toHaveLength(size)
    expect(contents('a').indexOf('head')).toBe(0)
    expect(await writeDurably(file as DiskFile, [Buffer.from('x')], 10)).toBe(null)
    expect(contents('a')[10]).toBe('x'.charCodeAt(0))
    file?.close()
    expect(fs.readdirSync(directory)).toEqual(['a'])
  })

  test('that is created later is synced, then renamed, and then its name is synced', async () => {
    const names: string[] = []
    const { system, calls } = traced(directory, {
      fsync: ((descriptor: number, done: fs.NoParamCallback) => {
        names.push(...fs.readdirSync(directory))
        fs.fsync(descriptor, done)
      }) as FileSystem['fsync'],
    })
    const disk = new NodeDisk(directory, { system })
    const [, file] = await createLater(disk, 'a', new Uint8Array(1), 4096)
    file?.close()
    expect(calls).toEqual(['write a.tmp', 'write a.tmp', 'fsync a.tmp', 'fsync .'])
    expect(names).toEqual(['a.tmp', 'a'])
  })

  test('replaces another with the same name', async () => {
    const disk = new NodeDisk(directory)
    disk.create('a', Buffer.from('one'), 100)
    disk.create('a', Buffer.from('two'), 50)
    expect(contents('a')).toHaveLength(50)
    const [, file] = await createLater(disk, 'a', Buffer.from('three'), 70)
    file?.close()
    expect(contents('a').toString('latin1', 0, 5)).toBe('three')
  })

  test('that cannot be created leaves nothing behind', async () => {
    const full = Object.assign(new Error('ENOSPC: full'), { code: 'ENOSPC' })
    const { system } = traced(directory, {
      fsyncSync: () => {
        throw full
      },
      writev: ((_descriptor: number, _bytes: unknown, _position: number, done: Done) =>
        setImmediate(() => done(full))) as unknown as FileSystem['writev'],
    })
    const disk = new NodeDisk(directory, { system })
    expect(() => disk.create('a', new Uint8Array(1), 100)).toThrow(full)
    expect(fs.readdirSync(directory)).toEqual([])
    expect(await createLater(disk, 'a', new Uint8Array(1), 100)).toEqual([full, null])
    expect(fs.readdirSync(directory)).toEqual([])
  })
})

describe('a directory', () => {
  test('is created with its parents, each synced into its own parent', () => {
    const { system, calls } = traced(directory)
    const deep = join(directory, 'a', 'b', 'c')
    new NodeDisk(deep, { system })
    expect(calls).toEqual(['fsync .', 'fsync a', `fsync ${join('a', 'b')}`])
    expect(fs.statSync(deep).isDirectory()).toBe(true)
    calls.length = 0
    new NodeDisk(deep, { system })
    expect(calls).toEqual([])
  })

  test('is synced before its names are listed, and after one is removed', () => {
    const { system, calls } = traced(directory)
    const disk = new NodeDisk(directory, { system })
    fs.writeFileSync(join(directory, 'b'), 'x')
    expect(disk.list()).toEqual(['b'])
    disk.remove('b')
    expect(calls).toEqual(['fsync .', 'unlink b', 'fsync .'])
    expect(disk.list()).toEqual([])
  })

  test('whose parent the system denies is an error', () => {
    // As in /proc, where Node's recursive mkdir tries for ever.
    const mkdirSync = ((path: string, options?: { recursive?: boolean }) => {
      expect(options?.recursive ?? false).toBe(false)
      throw Object.assign(new Error(`ENOENT: mkdir '${path}'`), { code: 'ENOENT' })
    }) as typeof fs.mkdirSync
    const path = join(directory, 'denied', 'x')
    expect(() => new NodeDisk(path, { system: { ...fs, mkdirSync } })).toThrow(/ENOENT.*denied'$/)
  })

  test('that cannot be created is an error', () => {
    fs.writeFileSync(join(directory, 'file'), '')
    expect(() => new NodeDisk(join(directory, 'file'))).toThrow(/EEXIST|ENOTDIR/)
  })
})

test('overwritten bytes are durable when the call returns', () => {
  const { system, calls } = traced(directory)
  const disk = new NodeDisk(directory, { system })
  disk.create('a', Buffer.from('head'), 64)
  calls.length = 0
  disk.overwrite('a', Buffer.from('xy'), 1)
  expect(calls).toEqual(['write a', 'fdatasync a'])
  expect(Buffer.from(disk.read('a')).toString('latin1', 0, 4)).toBe('hxyd')
  expect(() => disk.overwrite('none', new Uint8Array(1), 0)).toThrow('ENOENT')
  expect(() => disk.read('none')).toThrow('ENOENT')
  expect(() => disk.open('none')).toThrow('ENOENT')
})
