// The rest of the process takes every file descriptor: the log continues with those in its reserve.
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import type { FileSystem } from '../../src/cluster/disk/node-file.ts'
import { withSpareDescriptors } from '../../src/cluster/disk/spare-descriptors.ts'
import type { DiskFile } from '../../src/consensus/ports/index.ts'

let directory: string

beforeEach(() => {
  directory = fs.mkdtempSync(join(tmpdir(), 'kontiki-disk-'))
})

afterEach(() => fs.rmSync(directory, { recursive: true, force: true }))

/**
 * node:fs in a process that may open `filesMax` files, while its sockets take all free descriptors.
 */
class CrowdedProcess {
  readonly system: FileSystem
  readonly #filesMax: number
  #files = 0
  #sockets = 0

  constructor(filesMax: number) {
    this.#filesMax = filesMax
    this.system = {
      ...fs,
      openSync: (path, flags, mode) => {
        this.#count()
        return fs.openSync(path, flags, mode)
      },
      open: (path, flags, mode, done) => {
        try {
          this.#count()
        } catch (error) {
          setImmediate(() => done(error as Error, -1))
          return
        }
        fs.open(path, flags, mode, done)
      },
      closeSync: (descriptor) => {
        fs.closeSync(descriptor)
        this.#files--
      },
    }
  }

  /**
   * Sockets take all free descriptors, now and in each turn until the returned function is called.
   */
  flood(): () => void {
    const turn = (): void => {
      this.#sockets = Math.max(this.#sockets, this.#filesMax - this.#files)
      next = setImmediate(turn)
    }
    let next = setImmediate(turn)
    turn()
    return () => {
      clearImmediate(next)
      this.#sockets = 0
    }
  }

  #count(): void {
    if (this.#files + this.#sockets >= this.#filesMax) {
      throw Object.assign(new Error('EMFILE: too many open files'), { code: 'EMFILE' })
    }
    this.#files++
  }
}

function makeSegment(disk: NodeDisk, name: string): Promise<[Error | null, DiskFile | null]> {
  return new Promise((done) => {
    disk.createLater(name, new Uint8Array(1), 4096, (error, file) => done([error, file]))
  })
}

test('the log still creates files while sockets take all other descriptors', async () => {
  const machine = new CrowdedProcess(40)
  const { system } = machine
  const disk = new NodeDisk(directory, { system: withSpareDescriptors(system, 6) })
  disk.create('segment-0', new Uint8Array(1), 4096)
  const subside = machine.flood()
  expect(() => system.openSync(directory, 'r')).toThrow('EMFILE')
  for (let i = 1; i <= 8; i++) {
    const [error, file] = await makeSegment(disk, `segment-${i}`)
    expect(error).toBe(null)
    const snapshot = disk.createTemporary('snapshot.tmp')
    const published = new Promise((done) => snapshot.publish('snapshot', done))
    expect(await published).toBe(null)
    snapshot.close()
    file?.close()
    expect(await new Promise((done) => disk.removeLater(`segment-${i - 1}`, done))).toBe(null)
  }
  subside()
  expect(disk.list().sort()).toEqual(['segment-8', 'snapshot'])
})

test('without a reserve nothing is changed, and the operation can be repeated', async () => {
  const machine = new CrowdedProcess(40)
  const { system } = machine
  const disk = new NodeDisk(directory, { system })
  disk.create('segment-0', new Uint8Array(1), 4096)
  const temporary = disk.createTemporary('snapshot.tmp')
  const subside = machine.flood()
  const publish = (): Promise<unknown> => new Promise((done) => temporary.publish('snapshot', done))
  const remove = (): Promise<unknown> => new Promise((done) => disk.removeLater('segment-0', done))
  expect(await publish()).toMatchObject({ code: 'EMFILE' })
  expect(await remove()).toMatchObject({ code: 'EMFILE' })
  expect(await makeSegment(disk, 'segment-1')).toMatchObject([{ code: 'EMFILE' }, null])
  expect(fs.readdirSync(directory).sort()).toEqual(['segment-0', 'snapshot.tmp'])
  subside()
  expect([await publish(), await remove()]).toEqual([null, null])
  temporary.close()
  expect(disk.list()).toEqual(['snapshot'])
})
