/**
 * `cluster.json` is read as it was written, and refused if it is damaged or belongs to another log.
 */
import { crc32 } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import {
  type ClusterRecord,
  isUnused,
  readClusterRecord,
  writeClusterRecord,
} from '../../src/consensus/storage/index.ts'
import { FakeDisk } from './fake-disk.ts'

const logId = '0123456789abcdef'
const name = 'cluster.json'
const bootstrapped: ClusterRecord = {
  clusterId: 'k',
  founders: [
    { id: 'a', address: 'host:1', incarnation: 7 },
    { id: 'b', address: '', incarnation: 2 ** 52 },
  ],
}
const joined: ClusterRecord = { clusterId: 'k', founders: null }

function written(record: ClusterRecord): FakeDisk {
  const disk = new FakeDisk()
  writeClusterRecord(disk, logId, record, crc32)
  return disk
}

function codeOf(disk: FakeDisk, id = logId): string {
  try {
    readClusterRecord(disk, id, crc32)
  } catch (error) {
    return (error as { code: string }).code
  }
  throw new Error('it was read')
}

describe("the record of a directory's cluster", () => {
  test.each([bootstrapped, joined])('is read as it was written: %j', (record) => {
    const disk = written(record)
    expect(readClusterRecord(disk, logId, crc32)).toMatchObject(record)
    expect(isUnused(disk)).toBe(false)
  })

  test('may be missing', () => {
    expect(readClusterRecord(new FakeDisk(), logId, crc32)).toBeNull()
    expect(isUnused(new FakeDisk())).toBe(true)
  })

  test('is lost if the log is another one', () => {
    expect(codeOf(written(bootstrapped), 'fedcba9876543210')).toBe('LOST')
  })

  test('is refused with any flipped bit, or cut short', () => {
    const bytes = written(bootstrapped).read(name)
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const damaged = bytes.slice()
      damaged[bit >> 3] = (damaged[bit >> 3] as number) ^ (1 << (bit & 7))
      const disk = new FakeDisk()
      disk.create(name, damaged, damaged.length)
      expect(codeOf(disk)).toBe('CORRUPT')
    }
    const disk = new FakeDisk()
    disk.create(name, bytes.subarray(0, -1), bytes.length - 1)
    expect(codeOf(disk)).toBe('CORRUPT')
  })

  test('is refused if it was changed by hand, with a correct checksum', () => {
    const text = utf8Decode(written(bootstrapped).read(name)) ?? ''
    for (const [from, to] of [
      ['"clusterId": "k"', '"clusterId": 7'],
      ['"incarnation": 7', '"incarnation": 0'],
      ['"id": "a"', '"id": null'],
      ['"founders": [', '"founders": "ab", "more": ['],
    ] as const) {
      expect(text).toContain(from)
      const changed = utf8Encode(text.replace(from, to))
      const disk = new FakeDisk()
      disk.create(name, changed, changed.length)
      expect(codeOf(disk)).toBe('CORRUPT')
    }
  })

  test('is refused if a field has another type, even with a correct checksum', () => {
    const { checksum: _, ...content } = JSON.parse(
      utf8Decode(written(bootstrapped).read(name)) ?? '',
    )
    const founders = [{ id: 'a', address: 'host:1' }]
    for (const wrong of [{ clusterId: 7 }, { founders: 'ab' }, { founders }, { logId: null }]) {
      const changed = { ...content, ...wrong }
      const checksum = crc32(JSON.stringify(changed)).toString(16).padStart(8, '0')
      const bytes = utf8Encode(`${JSON.stringify({ ...changed, checksum }, null, 2)}\n`)
      const disk = new FakeDisk()
      disk.create(name, bytes, bytes.length)
      expect(codeOf(disk)).toBe('CORRUPT')
    }
  })
})
