/**
 * The `Disk` port of one process on a simulated disk. Callbacks run only while the process lives.
 * If the process ends during an operation, a random part of the operation takes effect.
 */
import {
  type Disk,
  type DiskFile,
  type ReadFile,
  type TemporaryFile,
  temporarySuffix,
} from 'kontiki/internal/consensus/ports/index.js'
import { ProcessEnded, type Schedule, type SimDisk } from './disk.ts'
import { openReadFile, openTemporary, requireRule, SectorFile, writeSomeSectors } from './files.ts'

export class DiskSession implements Disk {
  readonly path: string
  readonly #disk: SimDisk
  readonly #schedule: Schedule

  constructor(disk: SimDisk, schedule: Schedule) {
    this.path = disk.path
    this.#disk = disk
    this.#schedule = schedule
  }

  list(): string[] {
    return [...this.#disk.files.keys()]
  }

  read(name: string): Uint8Array {
    if (this.#disk.isUnreadable) throw this.#disk.error('EIO', `reading ${name}`)
    return this.#file(name).read()
  }

  open(name: string): DiskFile {
    return openFile(this.#disk, this.#file(name), this.#schedule)
  }

  create(name: string, head: Uint8Array, size: number): void {
    const disk = this.#disk
    if (this.#lacksSpaceFor(name, size)) throw disk.error('ENOSPC', `making ${name}`)
    this.#crashIfDue(() => leavePartlyCreated(disk, name, head, size))
    disk.files.set(name, new SectorFile(padWithZeros(head, size)))
  }

  createLater(
    name: string,
    head: Uint8Array,
    size: number,
    done: (error: Error | null, file: DiskFile | null) => void,
  ): void {
    const disk = this.#disk
    const finish = (): void => {
      if (this.#lacksSpaceFor(name, size)) {
        done(disk.error('ENOSPC', `making ${name}`), null)
      } else if (disk.takeFailure()) {
        leavePartlyCreated(disk, name, head, size)
        done(disk.error('EIO', `making ${name}`), null)
      } else {
        const file = new SectorFile(padWithZeros(head, size))
        disk.files.set(name, file)
        done(null, openFile(disk, file, this.#schedule))
      }
    }
    const abandon = (): void => leavePartlyCreated(disk, name, head, size)
    disk.begin({ schedule: this.#schedule, finish, abandon }, 2 * disk.syncMs())
  }

  overwrite(name: string, bytes: Uint8Array, position: number): void {
    const file = this.#file(name)
    if (this.#disk.takeFailure()) throw this.#disk.error('EIO', `writing ${name}`)
    this.#crashIfDue(() =>
      writeSomeSectors(this.#disk, file, [bytes], position, this.#disk.random.float()),
    )
    if (this.#disk.isLying) file.write(bytes, position)
    else file.writeThrough(bytes, position)
  }

  remove(name: string): void {
    const { files, random } = this.#disk
    this.#file(name)
    this.#crashIfDue(() => {
      if (random.chance(0.5)) files.delete(name)
    })
    files.delete(name)
  }

  rename(from: string, to: string): void {
    const { files, random } = this.#disk
    const file = this.#file(from)
    const rename = (): void => {
      files.delete(from)
      files.set(to, file)
    }
    this.#crashIfDue(() => {
      if (random.chance(0.5)) rename()
    })
    rename()
  }

  removeLater(name: string, done: (error: Error | null) => void): void {
    const disk = this.#disk
    const finish = (): void => {
      if (disk.takeFailure()) {
        done(disk.error('EIO', `removing ${name}`))
        return
      }
      disk.files.delete(name)
      done(null)
    }
    const abandon = (): void => {
      if (disk.random.chance(0.5)) disk.files.delete(name)
    }
    disk.begin({ schedule: this.#schedule, finish, abandon }, disk.syncMs())
  }

  createTemporary(temporary: string): TemporaryFile {
    return openTemporary(this.#disk, this.#schedule, temporary)
  }

  openToRead(name: string): ReadFile {
    return openReadFile(this.#disk, this.#schedule, this.#file(name))
  }

  /** Whether the disk lacks the space to replace the file `name` with one of `size` bytes. */
  #lacksSpaceFor(name: string, size: number): boolean {
    return this.#disk.lacksSpaceFor(size - (this.#disk.files.get(name)?.size ?? 0))
  }

  #file(name: string): SectorFile {
    const file = this.#disk.files.get(name)
    if (file !== undefined) return file
    throw Object.assign(new Error(`there is no file ${name}`), { code: 'ENOENT' })
  }

  /** Counts a synchronous call. If a crash is due in it, runs `partly`, and throws. */
  #crashIfDue(partly: () => void): void {
    this.#disk.operationsUntilCrash -= 1
    if (this.#disk.operationsUntilCrash > 0) return
    partly()
    throw new ProcessEnded('the process has ended in the middle of opening its disk')
  }
}

function openFile(disk: SimDisk, file: SectorFile, schedule: Schedule): DiskFile {
  const writesInFlight = new Set<{ readonly start: number; readonly end: number }>()
  let isClosed = false
  const write = (isDurable: boolean, ...[bytes, position, done]: Parameters<DiskFile['write']>) => {
    const length = bytes.reduce((sum, piece) => sum + piece.length, 0)
    requireRule('a closed file is not used', !isClosed)
    const range = { start: position, end: position + length }
    const others = [...writesInFlight]
    const isApart = others.every(({ start, end }) => end <= range.start || range.end <= start)
    requireRule('two writes in flight do not overlap', isApart)
    writesInFlight.add(range)
    const finish = (): void => {
      writesInFlight.delete(range)
      const lacksRoom = disk.copiesOnWrite && disk.lacksSpaceFor(length)
      if (lacksRoom || disk.takeFailure()) {
        writeSomeSectors(disk, file, bytes, position, disk.random.float())
        if (isDurable) file.syncFails(position, length)
        done(disk.error(lacksRoom ? 'ENOSPC' : 'EIO', isDurable ? 'writing durably' : 'writing'))
        return
      }
      let at = position
      for (const piece of bytes) {
        if (isDurable && !disk.isLying) file.writeThrough(piece, at)
        else file.write(piece, at)
        at += piece.length
      }
      done(null)
    }
    const abandon = (): void => writeSomeSectors(disk, file, bytes, position, disk.random.float())
    const takesMs = isDurable ? disk.syncMs() : disk.writeMs()
    disk.begin({ schedule, finish, abandon }, takesMs + length / disk.bytesPerMs)
  }
  return {
    write: (...given) => write(false, ...given),
    writeDurably: (...given) => write(true, ...given),
    close() {
      isClosed = true
    },
  }
}

/**
 * Leaves a file creation in a random stage: not begun, partly written, not renamed yet, or
 * complete.
 */
function leavePartlyCreated(disk: SimDisk, name: string, head: Uint8Array, size: number): void {
  const { files, random } = disk
  const stage = random.integer(0, 3)
  if (stage === 0) return
  const whole = padWithZeros(head, size)
  if (stage === 3) {
    files.set(name, new SectorFile(whole))
    return
  }
  const written = random.integer(0, size)
  files.set(name + temporarySuffix, new SectorFile(stage === 1 ? whole.slice(0, written) : whole))
}

function padWithZeros(head: Uint8Array, size: number): Uint8Array {
  const bytes = new Uint8Array(size)
  bytes.set(head)
  return bytes
}
