/**
 * One flipped bit anywhere in the directory of a server with a snapshot and a log is harmless, or
 * stops the server with the file and the offset. The server never continues with other data than it
 * had. The files are real, and the places are random with a fixed seed.
 */
import { cpSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { crc32 } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { Random } from '../../src/base/random.ts'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import {
  countStart,
  openSegmentedLog,
  readClusterRecord,
  StorageError,
} from '../../src/consensus/storage/index.ts'
import { Cluster } from './servers.ts'

const flips = 100
const settings = {
  snapshots: { logBytesMin: 10_000 },
  raft: { trailingEntriesMax: 10 },
  segmentBytes: 16 * 1024,
}

let cluster: Cluster
let intact: string

beforeAll(async () => {
  cluster = await Cluster.start(3, settings)
  const [server] = [...cluster.running.values()]
  for (let i = 0; i < 9; i++) {
    await Promise.all(Array.from({ length: 50 }, () => server?.propose({ add: 1 })))
  }
  const directory = join(cluster.directory, 'c')
  await waitFor('a snapshot', () => readdirSync(directory).some((name) => name.endsWith('.snap')))
  await cluster.close('c')
  intact = await contentOf(directory)
})

afterAll(() => cluster.end())

/** Everything that a server recovers at its start. Throws if the directory is refused. */
async function contentOf(directory: string): Promise<string> {
  const disk = new NodeDisk(directory)
  const log = openSegmentedLog(disk, {
    identity: { serverId: 'c', servers: [] },
    checksum: crc32,
    random: new Random('bits'),
    soon: setImmediate,
    segmentBytes: settings.segmentBytes,
    boundsTerms: true,
  })
  const { entries, snapshot, ...hardState } = log.recover()
  const cluster = readClusterRecord(disk, log.logId, crc32)
  countStart(disk, log.logId, 1, crc32)
  const commands = entries.map(({ command, ...rest }) => [rest, Buffer.from(command).toString()])
  const reader = snapshot == null ? null : log.snapshots.open()
  const state = reader === null ? '' : Buffer.concat([...reader.readAll()]).toString('hex')
  reader?.close()
  await new Promise((closed) => log.close(closed))
  return JSON.stringify([cluster, hardState, commands, snapshot, state])
}

interface Place {
  readonly name: string
  readonly at: number
  readonly bit: number
}

/** Half of the places are within the data, and half anywhere. The files take turns. */
function drawPlaces(directory: string): Place[] {
  const random = new Random('places')
  const names = readdirSync(directory).filter((name) => statSync(join(directory, name)).size > 0)
  return Array.from({ length: flips }, (_, i) => {
    const name = names[i % names.length] as string
    const bytes = readFileSync(join(directory, name))
    const used = [...bytes.keys()].filter((at) => bytes[at] !== 0)
    const at = random.chance(0.5) ? random.pick(used) : random.integer(0, bytes.length - 1)
    return { name, at, bit: random.integer(0, 7) }
  })
}

function flip(directory: string, { name, at, bit }: Place): void {
  const file = join(directory, name)
  const bytes = readFileSync(file)
  bytes[at] = (bytes[at] as number) ^ (1 << bit)
  writeFileSync(file, bytes)
}

describe('a flipped bit', () => {
  test('is harmless, or stops the server with file and offset, a hundred times', async () => {
    const source = join(cluster.directory, 'c')
    const damaged = join(cluster.directory, 'damaged')
    let stopped = 0
    for (const place of drawPlaces(source)) {
      cpSync(source, damaged, { recursive: true })
      flip(damaged, place)
      const where = `${place.name}, byte ${place.at}, bit ${place.bit}`
      try {
        expect(await contentOf(damaged), where).toBe(intact)
      } catch (error) {
        if (!(error instanceof StorageError)) throw error
        stopped += 1
        expect(error.message, where).toContain(`${damaged}/`)
        expect(error.message, where).toMatch(/ at offset \d+: /)
        // What a flip removes may be missed in the next file.
        if (error.message.includes(`/${place.name} at offset `)) {
          expect(error.offset, where).toBeLessThanOrEqual(place.at)
        }
      }
      rmSync(damaged, { recursive: true })
    }
    // Most of a segment is empty, and not every bit of that is checked.
    expect(stopped).toBeGreaterThan(flips / 4)
  })

  test.each([
    '.snap',
    '.log',
    'identity.json',
    'cluster.json',
    'starts',
    'starts.json',
    'terms.json',
  ])('in %s stops the start if rebuild is off', async (end) => {
    const directory = join(cluster.directory, 'c')
    const kept = join(cluster.directory, 'kept')
    cpSync(directory, kept, { recursive: true })
    const name = readdirSync(directory).find((one) => one.endsWith(end)) as string
    flip(directory, { name, at: 40, bit: 3 })
    await expect(cluster.open('c', { ...settings, rebuild: false })).rejects.toMatchObject({
      message: expect.stringContaining(`${join(basename(directory), name)} at offset`),
    })
    // The others continue without it.
    const [other] = [...cluster.running.values()]
    const before = await other?.query(value)
    expect(await other?.propose({ add: 1 })).toBe((before as number) + 1)
    // With its former data it is a member again.
    rmSync(directory, { recursive: true })
    cpSync(kept, directory, { recursive: true })
    rmSync(kept, { recursive: true })
    const back = await cluster.open('c', settings)
    expect(await back.query(value)).toBe((before as number) + 1)
    await cluster.close('c')
  })
})
