/**
 * A disk that may lose everything that a real one may. After a power failure each unsynced sector
 * has any of the values since its last sync, or a mixture of two, and unsynced file names are there
 * or not. A killed process loses nothing that was written, synced or not. Every operation has one
 * or more steps, at each of which a test may end the process or let the operation fail.
 */
import { Random } from '../../src/base/random.ts'
import {
  type Disk,
  type DiskFile,
  type ReadFile,
  type TemporaryFile,
  temporarySuffix,
} from '../../src/consensus/ports/index.ts'
import {
  concat,
  copyNames,
  type FakeFile,
  flush,
  grow,
  type Names,
  newFile,
  put,
  survivors,
} from './fake-file.ts'

/** Thrown at the step where the process ends. */
export class WorldEnd extends Error {}

/** Whether the process ends while `action` runs, also if the tested code wrapped the error. */
export function endsIn(action: () => void): boolean {
  try {
    action()
    return false
  } catch (error) {
    if (error instanceof WorldEnd) return true
    if (error instanceof Error && error.cause instanceof WorldEnd) return true
    throw error
  }
}

/** What a step is about to do. */
export interface Step {
  readonly number: number
  readonly what: 'write' | 'sync' | 'create' | 'rename' | 'sync names' | 'read' | 'remove'
  readonly name: string
}

/** Called before each step. Does nothing, throws {@link WorldEnd}, or throws the disk's error. */
export type Fate = (step: Step) => void

export class FakeDisk implements Disk {
  readonly path = '/fake'
  fate: Fate = () => {}
  /** Chooses what a failed operation leaves. */
  readonly random: Random
  steps = 0
  #visible: Names
  #durable: Names
  #waiting: (() => void)[] = []

  constructor(random: Random = new Random(0), visible: Names = new Map(), durable = visible) {
    this.random = random
    this.#visible = new Map(visible)
    this.#durable = new Map(durable)
  }

  /** `Clock.soon`. */
  readonly soon = (callback: () => void): void => {
    this.#waiting.push(callback)
  }

  /** Completes everything that is under way, in an order that `random` chooses. */
  run(): void {
    while (this.#waiting.length > 0) {
      const at = this.random.integer(0, this.#waiting.length - 1)
      this.#waiting.splice(at, 1)[0]?.()
    }
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0
  }

  list(): string[] {
    this.#step('sync names', '.')
    this.#durable = new Map(this.#visible)
    return [...this.#visible.keys()]
  }

  read(name: string): Uint8Array {
    this.#step('read', name)
    return this.#file(name).cached.slice()
  }

  open(name: string): DiskFile {
    const file = this.#file(name)
    let isOpen = true
    const start = (
      bytes: readonly Uint8Array[],
      position: number,
      isDurable: boolean,
      done: (error: Error | null) => void,
    ): void => {
      if (!isOpen) throw new Error(`${name} is written to after it was closed`)
      const copy = concat(bytes)
      this.#later(done, () => {
        this.#step('write', name, () => this.#writePart(file, copy, position))
        put(file, copy, position)
        if (isDurable) this.#sync(name, file)
      })
    }
    return {
      writeDurably: (bytes, position, done) => start(bytes, position, true, done),
      write: (bytes, position, done) => start(bytes, position, false, done),
      close: () => {
        if (!isOpen) throw new Error(`${name} is closed twice`)
        isOpen = false
      },
    }
  }

  create(name: string, head: Uint8Array, size: number): void {
    const content = new Uint8Array(size)
    content.set(head)
    const temporary = name + temporarySuffix
    const file = newFile(new Uint8Array(size))
    this.#step('create', temporary)
    this.#visible.set(temporary, file)
    const drop = (): void => {
      this.#visible.delete(temporary)
    }
    put(file, content, 0)
    this.#step('sync', temporary, drop)
    flush(file)
    this.#step('rename', name, drop)
    this.#visible.delete(temporary)
    this.#visible.set(name, file)
    this.#step('sync names', name)
    this.#durable = new Map(this.#visible)
  }

  createLater(
    name: string,
    head: Uint8Array,
    size: number,
    done: (error: Error | null, file: DiskFile | null) => void,
  ): void {
    const copy = head.slice()
    this.#later(
      (error) => done(error, error === null ? this.open(name) : null),
      () => this.create(name, copy, size),
    )
  }

  overwrite(name: string, bytes: Uint8Array, position: number): void {
    const file = this.#file(name)
    this.#step('write', name, () => this.#writePart(file, bytes, position))
    put(file, bytes, position)
    this.#sync(name, file)
  }

  remove(name: string): void {
    this.#file(name)
    this.#step('remove', name)
    this.#visible.delete(name)
    this.#step('sync names', name)
    this.#durable = new Map(this.#visible)
  }

  rename(from: string, to: string): void {
    const file = this.#file(from)
    this.#step('rename', to)
    this.#visible.delete(from)
    this.#visible.set(to, file)
    this.#step('sync names', to)
    this.#durable = new Map(this.#visible)
  }

  removeLater(name: string, done: (error: Error | null) => void): void {
    this.#later(done, () => this.remove(name))
  }

  createTemporary(temporary: string): TemporaryFile {
    this.#step('create', temporary)
    const file = newFile(new Uint8Array(0))
    this.#visible.set(temporary, file)
    let isPublished = false
    return {
      write: (bytes, position, done) => {
        const copy = concat(bytes)
        this.#later(done, () => {
          grow(file, position + copy.length)
          this.#step('write', temporary, () => this.#writePart(file, copy, position))
          put(file, copy, position)
        })
      },
      read: (position, length) => file.cached.slice(position, position + length),
      sync: (done) => this.#later(done, () => this.#sync(temporary, file)),
      publish: (name, done) => {
        isPublished = true
        this.#later(done, () => {
          this.#step('rename', name)
          this.#visible.delete(temporary)
          this.#visible.set(name, file)
          this.#step('sync names', name)
          this.#durable = new Map(this.#visible)
        })
      },
      close: () => {
        if (!isPublished && this.#visible.get(temporary) === file) this.#visible.delete(temporary)
      },
    }
  }

  openToRead(name: string): ReadFile {
    this.#step('read', name)
    const file = this.#file(name)
    const readNow = (position: number, length: number): Uint8Array => {
      if (position + length > file.cached.length) {
        throw Object.assign(new Error('the file ends early'), { code: 'EOF' })
      }
      return file.cached.slice(position, position + length)
    }
    return {
      size: file.cached.length,
      readNow,
      read: (position, length, done) => this.soon(() => done(null, readNow(position, length))),
      close: () => {},
    }
  }

  /** The disk as another process finds it after this one was killed. */
  afterKill(): FakeDisk {
    return new FakeDisk(this.random.fork('kill'), ...copyNames(this.#visible, this.#durable))
  }

  /** The disk after a power failure. `random` chooses which unsynced data is there. */
  afterPowerLoss(random: Random): FakeDisk {
    const files: Names = new Map()
    for (const name of new Set([...this.#visible.keys(), ...this.#durable.keys()])) {
      const chosen = random.chance(0.5) ? this.#visible.get(name) : this.#durable.get(name)
      if (chosen !== undefined) files.set(name, newFile(survivors(chosen, random)))
    }
    return new FakeDisk(random.fork('after'), files)
  }

  /** Every file as reads see it. */
  contents(): Map<string, Uint8Array> {
    return new Map([...this.#visible].map(([name, file]) => [name, file.cached.slice()]))
  }

  #file(name: string): FakeFile {
    const file = this.#visible.get(name)
    if (file === undefined) throw systemError('ENOENT')
    return file
  }

  /** Performs a step. `broken` changes the disk if the step fails. */
  #step(what: Step['what'], name: string, broken: () => void = () => {}): void {
    try {
      this.fate({ number: this.steps++, what, name })
    } catch (error) {
      if (!(error instanceof WorldEnd)) broken()
      throw error
    }
  }

  #sync(name: string, file: FakeFile): void {
    // After a failed sync some of the data is durable, all of it is regarded as clean, and reads
    // still return it.
    this.#step('sync', name, () => {
      const durable = survivors(file, this.random)
      file.durable.set(durable)
      file.unsynced.clear()
    })
    flush(file)
  }

  #writePart(file: FakeFile, bytes: Uint8Array, position: number): void {
    put(file, bytes.subarray(0, this.random.integer(0, bytes.length)), position)
  }

  #later(done: (error: Error | null) => void, work: () => void): void {
    this.soon(() => {
      let failure: Error | null = null
      try {
        work()
      } catch (error) {
        if (error instanceof WorldEnd) throw error
        failure = error as Error
      }
      this.soon(() => done(failure))
    })
  }
}

/** A disk with these files, all durable. */
export function diskWith(files: ReadonlyMap<string, Uint8Array>): FakeDisk {
  const names: Names = new Map()
  for (const [name, bytes] of files) names.set(name, newFile(bytes.slice()))
  return new FakeDisk(new Random(0), names)
}

export function systemError(code: string): Error {
  return Object.assign(new Error(`${code}: as the test wants it`), { code })
}
