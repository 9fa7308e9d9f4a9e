/**
 * Fuzzing of damaged data directories. If a directory can still be opened, it must contain what was
 * written. If not, the error must name the file. If a changed file has a correct checksum, its
 * contents cannot be predicted, but the error must still be a regular one.
 */
import { crc32 } from 'node:zlib'
import { ClusterProcess } from '@kontiki/testing/internal/sim/index.js'
import { Random } from 'kontiki/internal/base/random.js'
import { openData } from 'kontiki/internal/cluster/member/index.js'
import {
  inspectDirectory,
  MemoryStorage,
  openSegmentedLog,
} from 'kontiki/internal/consensus/storage/index.js'
import {
  frameExtent,
  markBytes,
  readMark,
  sectorBytes,
} from '../../../packages/kontiki/dist/consensus/storage/format.js'
import {
  entryJson,
  problemsOf,
  summaryJson,
  summaryLines,
} from '../../../packages/server/dist/commands/inspect.js'
import { SimDisk } from '../../../packages/testing/dist/sim/disk/disk.js'
import { SectorFile } from '../../../packages/testing/dist/sim/disk/files.js'
import { DiskSession } from '../../../packages/testing/dist/sim/disk/session.js'
import { edges, joined, logEntries, mutated, mutatedJson, noise } from './inputs.mjs'
import { World } from './servers.mjs'

const path = '/data'
const segmentBytes = 4096
/** Number of inputs that are made from one directory. */
const inputsPerBase = 200

const speeds = { syncMinMs: 0.1, syncMeanMs: 0.1, writeMs: 0.1 }

/** A simulated directory with these files. */
class Directory {
  world = new World()
  process = new ClusterProcess(this.world, 'a', 1)

  constructor(files, isOfCourse) {
    const disk = new SimDisk(path, { ...speeds, loss: {} }, new Random(1))
    for (const [name, bytes] of files) disk.files.set(name, new SectorFile(bytes.slice()))
    this.disk = disk
    this.isOfCourse = isOfCourse
    this.session = new DiskSession(disk, (ms, callback) => {
      this.process.at(this.world.now + ms, callback)
    })
  }

  get files() {
    return new Map([...this.disk.files].map(([name, file]) => [name, file.read()]))
  }

  /** Opens the directory as `openServer` or `raftserver` does. */
  open(random, rebuild) {
    const failed = (error) => {
      throw error
    }
    const parts = { random, checksum: crc32, failed }
    if (this.isOfCourse) {
      const identity = { serverId: 'a:1', servers: ['a:1', 'b:1', 'c:1'] }
      const soon = (callback) => this.process.soon(callback)
      const sizes = { segmentBytes, reserveBytes: segmentBytes }
      const storage = openSegmentedLog(this.session, { ...parts, ...sizes, identity, soon })
      return { storage, snapshots: storage.snapshots, damage: null, record: null, settle: () => {} }
    }
    const sizes = { segmentBytes, reserveBytes: segmentBytes }
    const plan = { id: 'a', start: 'bootstrap', clusterId: '', rebuild, ...sizes }
    return openData(this.session, plan, { ...parts, clock: this.process })
  }
}

/** A correct directory: its files, and all states that were ever saved in it. */
class Base {
  /** A text for each state of the server. */
  states = new Set()
  record = { clusterId: 'red', founders: [{ id: 'a', address: 'a:1', incarnation: 5 }] }

  constructor(random) {
    this.isOfCourse = random.chance(0.3)
    const directory = new Directory(new Map(), this.isOfCourse)
    const { world } = directory
    const data = directory.open(random, false)
    data.settle(this.record)
    const soon = (callback) => world.later(0, callback)
    const [memory, withoutSnapshots] = [new MemoryStorage(soon), new MemoryStorage(soon)]
    const both = [data, { storage: memory, snapshots: memory.snapshots }]
    const storages = [data.storage, memory, withoutSnapshots]
    for (const storage of storages) storage.recover()
    // If the snapshot is missing, a log that has not been trimmed yet still has all of its entries.
    const note = () => {
      for (const known of [memory, withoutSnapshots]) this.states.add(textOf(known.recover()))
    }
    note()
    let [term, last] = [1, 0]
    for (let saves = random.integer(1, 12); saves > 0; saves--) {
      term += random.integer(0, 1)
      const covered = memory.snapshots.latest?.lastIndex ?? 0
      const isCut = last > covered && random.chance(0.2)
      const truncateFrom = isCut ? random.integer(covered + 1, last) : null
      const entries = logEntries(random, truncateFrom ?? last + 1, term)
      last = entries.at(-1)?.index ?? (truncateFrom === null ? last : truncateFrom - 1)
      const batch = { currentTerm: term, votedFor: `voter-${term}`, truncateFrom, entries }
      for (const storage of storages) storage.save([batch], rethrow)
      world.run(50)
      note()
      if (last > covered && random.chance(0.2)) {
        takeSnapshot(world, both, memory, last, noise(random, 300))
        note()
      }
    }
    if (random.chance(0.7)) data.storage.close()
    world.run(200)
    this.files = directory.files
  }
}

function rethrow(error) {
  if (error !== null) throw error
}

function takeSnapshot(world, both, memory, lastIndex, content) {
  const lastTerm = memory.recover().entries.find(({ index }) => index === lastIndex).term
  for (const { snapshots } of both) {
    const writer = snapshots.begin('own', { lastIndex, lastTerm, configuration: content })
    writer.append(content, (error) => {
      rethrow(error)
      writer.finish((failure) => {
        rethrow(failure)
        writer.publish(rethrow)
      })
    })
  }
  world.run(100)
  for (const { snapshots } of both) snapshots.discardPrefix(lastIndex)
  world.run(100)
}

/** Returns a text that is equal for equal states. */
function textOf({ currentTerm, votedFor, entries, snapshot }) {
  const log = entries.map(({ index, term, kind, command }) => {
    return `${index}@${term} ${kind} ${Buffer.from(command).toString('hex')}`
  })
  const { lastIndex = 0, size = 0, checksum = 0 } = snapshot ?? {}
  return `${currentTerm} ${votedFor} ${lastIndex} ${size} ${checksum} ${log.join()}`
}

let base = null

export function directories(random, number, seed) {
  const baseNumber = Math.floor(number / inputsPerBase)
  if (base?.seed !== seed || base.number !== baseNumber) {
    base = { seed, number: baseNumber, made: new Base(new Random(`${seed}/${baseNumber}`)) }
  }
  const { files, isOfCourse } = base.made
  const isForged = random.chance(0.3)
  const damaged = isForged ? withForgedFile(random, files) : withDamage(random, files)
  inspect(new Directory(damaged, isOfCourse), isForged)
  const directory = new Directory(damaged, isOfCourse)
  const rebuild = random.chance(0.2)
  let data
  try {
    data = directory.open(random, rebuild)
  } catch (error) {
    requireGood(error, isForged)
    return
  }
  const text = textOf(data.storage.recover())
  // With two damaged files, one may have had the only copy of what the other has lost.
  const faults = [...files].filter(([name, bytes]) => damaged.get(name) !== bytes).length
  const isExcused = isForged || data.damage !== null || faults > 1
  const isWritten = isExcused || base.made.states.has(text)
  if (!isWritten) throw new Error(`the opened log has contents that were never saved: ${text}`)
  data.storage.close()
  directory.world.run(200)
}

function inspect({ session }, isForged) {
  const inspection = inspectDirectory(session, crc32)
  JSON.stringify(summaryJson(path, inspection))
  summaryLines(path, inspection)
  for (const entry of inspection.log.value?.entries ?? []) JSON.stringify(entryJson(entry))
  for (const { problem } of [inspection.log, inspection.identity, inspection.snapshot]) {
    if (problem !== null) requireGood(problem, isForged)
  }
  for (const message of problemsOf(inspection)) requireGood({ message, code: '' }, isForged)
}

/**
 * Checks that an error is a regular one, on one line, with the name of the file. Forged values may
 * appear in it unchanged.
 */
function requireGood(error, isForged) {
  const { code, message } = error
  if (typeof code !== 'string' || code === 'ASSERTION_FAILED') throw error
  if (error.cause instanceof Error && typeof error.cause.code !== 'string') throw error.cause
  const isCurrentMember = message.includes(path)
  const isLine = isForged || !message.includes('\n')
  if (!isLine || !isCurrentMember)
    throw new Error(`the error is not one line with the name of the file: ${message}`)
}

function withDamage(random, files) {
  const names = [...files.keys()]
  const damaged = new Map(files)
  for (let count = random.pick([1, 1, 1, 2]); count > 0; count--) {
    const name = random.pick(names)
    const other = files.get(random.pick(names))
    const bytes = damaged.get(name) ?? other
    const kind = random.integer(0, 9)
    if (kind === 0) damaged.delete(name)
    else if (kind === 1) damaged.set(name, other)
    else if (kind === 2) damaged.set(`${name}.tmp`, other)
    else if (kind <= 6) damaged.set(name, withSameLength(random, bytes, other))
    else damaged.set(name, mutated(random, bytes, other))
  }
  return damaged
}

/**
 * Damages a file without changing its length. Most real damage is like this, and a changed length
 * is easy to detect.
 */
function withSameLength(random, bytes, other) {
  const result = new Uint8Array(bytes.length)
  const used = bytes.findLastIndex((byte) => byte !== 0) + 1
  const at = random.integer(0, Math.max(0, used - 1))
  const end = Math.min(bytes.length, at + random.pick([1, 4, 8, 512]))
  result.set(bytes)
  result.set(mutated(random, bytes.subarray(at, end), other).subarray(0, end - at), at)
  return result
}

/** Replaces the contents of a file, with correct checksums. */
function withForgedFile(random, files) {
  const name = random.pick([...files.keys()].filter((one) => !/^reserve$|\.copy$/.test(one)))
  const bytes = files.get(name)
  const forged = name.endsWith('.json') ? forgedJson(random, bytes) : forgedSectors(random, bytes)
  return new Map(files).set(name, forged)
}

function forgedJson(random, bytes) {
  const { checksum: _, ...content } = JSON.parse(Buffer.from(bytes).toString())
  const changed = { ...content, ...mutatedJson(random, content) }
  const checksum = crc32(JSON.stringify(changed)).toString(16).padStart(8, '0')
  const text = JSON.stringify({ ...changed, checksum }, null, 2)
  const isPadded = bytes.length === sectorBytes
  return joined(Buffer.from(`${isPadded ? text.padEnd(sectorBytes - 1) : text}\n`))
}

/** Changes the header or the records of a frame. */
function forgedSectors(random, bytes) {
  const result = bytes.slice()
  const view = new DataView(result.buffer)
  const salt = view.getUint32(12, true)
  const frames = []
  for (let at = sectorBytes; ; ) {
    const mark = readMark(bytes, view, at, salt, crc32)
    if (mark === null) break
    if (mark.length > 0) frames.push({ at, length: mark.length })
    at += frameExtent(mark.length)
  }
  if (frames.length === 0 || random.chance(0.3)) {
    const at = 4 * random.integer(2, 14)
    view.setUint32(at, random.chance(0.5) ? random.pick(edges) : view.getUint32(at, true) + 1, true)
    view.setUint32(sectorBytes - 4, crc32(result.subarray(0, sectorBytes - 4)), true)
    return result
  }
  const { at, length } = random.pick(frames)
  const from = at + markBytes
  const content = mutated(random, result.slice(from, from + length)).subarray(0, length)
  result.set(content, from)
  const end = at + frameExtent(length)
  view.setUint32(at + 20, crc32(result.subarray(from, end), salt), true)
  view.setUint32(at + 28, crc32(result.subarray(at, at + 28), salt), true)
  return result
}
