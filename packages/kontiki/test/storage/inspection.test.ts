// Inspecting a directory without changing it: it reports what opening would find, or refuse, after
// any change to the directory.
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  countStart,
  type Inspection,
  inspectDirectory,
  StorageError,
} from '../../src/consensus/storage/index.ts'
import { diskWith, FakeDisk, systemError } from './fake-disk.ts'
import { checksum, identity, openLog } from './harness.ts'
import { text } from './model.ts'
import { type Books, operate, wait } from './snapshot-harness.ts'

type Files = ReadonlyMap<string, Uint8Array>

/** The files of a server that has saved entries, taken snapshots, and received some. */
function filesOf(seed: string, steps: number): Files {
  const random = new Random(seed)
  const disk = new FakeDisk(random.fork('disk'))
  const log = openLog(disk)
  log.recover()
  const books: Books = { entries: [], coveredFrom: 0, coveredTo: 0, lastIndex: 0, term: 1 }
  operate(log, disk, random, books, steps)
  log.close()
  disk.run()
  return disk.contents()
}

function look(files: Files): Inspection {
  const disk = diskWith(files)
  const inspection = inspectDirectory(disk, checksum)
  const changed = [...disk.contents()].filter(([name, bytes]) => {
    return Buffer.compare(bytes, files.get(name) ?? new Uint8Array()) !== 0
  })
  expect([changed, disk.contents().size]).toEqual([[], files.size])
  return inspection
}

function problems({ identity: owner, log, snapshot }: Inspection): StorageError[] {
  return [owner, log, snapshot].flatMap(({ problem }) => (problem === null ? [] : [problem]))
}

/** The result of opening: the state as text, or the place that is refused. */
function opened(files: Files): string {
  const disk = diskWith(files)
  try {
    return text(openLog(disk).recover())
  } catch (error) {
    if (!(error instanceof StorageError)) throw error
    return place(error)
  }
}

function place({ code, file, offset }: StorageError): string {
  return `${code} ${file} ${offset}`
}

function seen(inspection: Inspection): string {
  const { log, snapshot } = inspection
  if (log.value === null) return 'nothing'
  const { currentTerm, votedFor, entries } = log.value
  return text({ currentTerm, votedFor, entries, snapshot: snapshot.value })
}

describe('the inspection of a directory', () => {
  test.each(['a', 'b', 'c', 'd', 'e', 'f'])('reports what opening finds: %s', (seed) => {
    const files = filesOf(seed, 25)
    const inspection = look(files)
    expect(problems(inspection)).toEqual([])
    expect(seen(inspection)).toBe(opened(files))
    expect(inspection.identity.value).toMatchObject({
      serverId: identity.serverId,
      servers: identity.servers,
    })
    const segments = [...files.keys()].filter((name) => name.startsWith('segment-'))
    expect(inspection.segments.map(({ name }) => name)).toEqual(segments.sort())
    const { log, snapshot } = inspection
    const last = log.value?.entries.at(-1)?.index ?? snapshot.value?.lastIndex
    expect(log.value?.lastIndex).toBe(last)
  })

  test('reports after any flipped bit what opening finds, or what it refuses', () => {
    const random = new Random('flips')
    const verdicts = { harmless: 0, refused: 0 }
    for (const seed of ['a', 'b', 'c']) {
      const files = filesOf(seed, 12)
      for (let flips = 0; flips < 150; flips++) {
        const name = random.pick([...files.keys()].sort())
        const bytes = (files.get(name) as Uint8Array).slice()
        const at = random.integer(0, bytes.length - 1)
        bytes[at] = (bytes[at] as number) ^ (1 << random.integer(0, 7))
        const damaged = new Map(files).set(name, bytes)
        const inspection = look(damaged)
        const found = problems(inspection).map(place)
        const expected = opened(damaged)
        if (found.length === 0) expect(seen(inspection)).toBe(expected)
        else expect(found).toContain(expected)
        verdicts[found.length === 0 ? 'harmless' : 'refused'] += 1
      }
    }
    // Both happen often enough to be significant.
    expect(verdicts.harmless).toBeGreaterThan(20)
    expect(verdicts.refused).toBeGreaterThan(50)
  })

  test('reports without any one file what opening refuses, or what it regards as new', () => {
    const files = filesOf('b', 20)
    for (const name of files.keys()) {
      const rest = new Map(files)
      rest.delete(name)
      const found = problems(look(rest)).map(place)
      const expected = opened(rest)
      if (name === 'identity.json') expect(look(rest).identity).toMatchObject({ value: null })
      else if (found.length > 0) expect(found).toContain(expected)
      else expect(seen(look(rest))).toBe(expected)
    }
  })

  test('reports a failed read as the problem of its part, or throws it', () => {
    const files = filesOf('b', 20)
    const outcomes = new Set<string>()
    for (let failing = 0; !outcomes.has('intact'); failing++) {
      const disk = diskWith(files)
      disk.fate = ({ number }) => {
        if (number === failing) throw systemError('EIO')
      }
      try {
        const { segments: _, ...parts } = inspectDirectory(disk, checksum)
        if (disk.steps <= failing) outcomes.add('intact')
        for (const [name, { problem }] of Object.entries(parts)) {
          if (problem !== null) outcomes.add(`${name} ${problem.code}`)
        }
      } catch (error) {
        outcomes.add(`throws ${(error as StorageError).code}`)
      }
    }
    const reported = ['identity', 'cluster', 'log', 'snapshot', 'starts', 'terms']
    expect(outcomes).toEqual(
      new Set([...reported.map((name) => `${name} IO`), 'throws EIO', 'intact']),
    )
  })

  test('reports a segment that is missing between others', () => {
    const disk = new FakeDisk(new Random('many'))
    const log = openLog(disk)
    log.recover()
    for (let index = 1; index <= 12; index++) {
      const entries = [entry(index, 1, 'command', new Uint8Array(700))]
      const batch = { currentTerm: 1, votedFor: null, truncateFrom: null, entries }
      wait(disk, (done) => log.save([batch], done))
    }
    log.close()
    disk.run()
    const files = new Map(disk.contents())
    expect(files.delete('segment-0000000003.log')).toBe(true)
    const { log: seenLog } = look(files)
    expect(seenLog.problem).toMatchObject({ code: 'LOST', file: 'segment-0000000003.log' })
    expect(opened(files)).toBe('LOST segment-0000000003.log null')
  })

  test.each([
    ['a used log', 1, true, 'LOST'],
    ['a blank log', 0, true, undefined],
    ['a log whose server counts no starts', 1, false, undefined],
  ])('reports whether %s has lost its cluster.json', (_, currentTerm, countsStarts, code) => {
    const disk = new FakeDisk()
    const log = openLog(disk)
    log.recover()
    const batch = { currentTerm, votedFor: null, truncateFrom: null, entries: [] }
    wait(disk, (done) => log.save([batch], done))
    if (countsStarts) countStart(disk, log.logId, 7, checksum)
    expect(look(disk.contents()).cluster.problem?.code).toBe(code)
  })

  test('reports nothing for an empty directory', () => {
    const inspection = look(new Map())
    const nothing = { value: null, problem: null }
    expect(inspection).toEqual({
      identity: nothing,
      cluster: nothing,
      log: nothing,
      snapshot: nothing,
      starts: nothing,
      terms: nothing,
      segments: [],
    })
  })

  test('reports the log alone if the snapshot is damaged', () => {
    const [files] = ['a', 'b', 'c', 'd']
      .map((seed) => filesOf(seed, 25))
      .filter((all) => [...all.keys()].some((name) => name.endsWith('.snap')))
    const name = [...(files as Files).keys()].find((one) => one.endsWith('.snap')) as string
    const bytes = ((files as Files).get(name) as Uint8Array).slice()
    bytes[20] = (bytes[20] as number) ^ 1
    const { log, snapshot } = look(new Map(files).set(name, bytes))
    expect(snapshot.problem).toMatchObject({ code: 'CORRUPT', file: name, offset: 0 })
    expect(log.problem).toBe(null)
    expect(log.value?.currentTerm).toBeGreaterThan(0)
  })
})
