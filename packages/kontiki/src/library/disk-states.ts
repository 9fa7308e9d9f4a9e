/** Opens the machines on disk of a server, and connects their promises to its callbacks. */

import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { assert } from '../base/assert.ts'
import { removePath, renameDurably, syncPath } from '../disk/index.ts'
import { realStamp } from '../machines/stamps.ts'
import type { MachineFiles } from '../member/index.ts'
import {
  bytesCodec,
  type DiskPort,
  type Done,
  type Ended,
  isDamage,
  LocalFailure,
  lacksSpace,
  type Runner,
  runnerOf,
  type StateStream,
  textOf,
} from '../state-machine/index.ts'
import { inThisContext } from './async-context.ts'
import type { Data } from './data-directory.ts'
import {
  DefinedRunner,
  type DiskSnapshot,
  type DiskState,
  type MaybePromise,
} from './disk-machine.ts'
import type { ServerPlan } from './options.ts'

/** The folder of a data directory in which each machine on disk has its own. */
export const machinesFolder = 'machines'

/** The folder of the files that the latest repair has set aside. */
const damagedFolder = `${machinesFolder}.damaged`

/** The folder of the empty files that stand in while a damaged member waits for a leader. */
const waitingFolder = `${machinesFolder}.waiting`

/** The space that a restore should leave for the log. */
const spareBytes = 64 * 1024 * 1024

/** Returns the same data, whose `close` also closes the machines. */
export async function withDiskStates(data: Data, plan: ServerPlan): Promise<Data> {
  const { machine, dataDir } = plan
  const root = dataDir === null ? await mkdtemp(join(tmpdir(), 'kontiki-')) : resolve(dataDir)
  const machineFiles = new DiskStates(root, runnerOf(machine), data.directory)
  const closeStates = async (): Promise<void> => {
    await machineFiles.close()
    if (dataDir === null) await removePath(root)
  }
  try {
    await machineFiles.open(data.damage !== null, plan.rebuild)
  } catch (error) {
    await closeStates()
    throw error
  }
  return { ...data, machineFiles, close: () => closeStates().finally(data.close) }
}

class DiskStates implements MachineFiles {
  damage: Error | null = null
  readonly #root: string
  readonly #machine: Runner
  readonly #directory: Data['directory']
  #states: DiskState[] = []
  #isAbandoned = false
  /** The end of the latest change of the files. It never rejects. */
  #changed: Promise<void> = Promise.resolve()

  constructor(root: string, machine: Runner, directory: Data['directory']) {
    this.#directory = directory
    this.#root = root
    this.#machine = machine
  }

  /** `isWaiting`: the log is damaged. `isRepaired`: damaged files need not stop the start. */
  async open(isWaiting: boolean, isRepaired: boolean): Promise<void> {
    this.damage = null
    await this.#remove(waitingFolder)
    try {
      await this.#openIn(isWaiting ? waitingFolder : machinesFolder)
    } catch (error) {
      if (isWaiting || !isRepaired || !isDamage(error)) throw error
      const problem = `the files in ${join(this.#root, machinesFolder)} are damaged`
      const remedy = 'without other members, put exact copies back, or restore a backup'
      this.damage = new LocalFailure(`${problem}: ${textOf(error)}; ${remedy}`, { cause: error })
      await this.#closeStates()
      await this.#openIn(waitingFolder)
    }
  }

  check(): void {
    for (const state of this.#states) state.check?.()
  }

  abandon(): void {
    this.#isAbandoned = true
  }

  suspend(done: (error: Error | null) => void): void {
    this.#reopen(done, () => this.#openIn(waitingFolder))
  }

  resume(done: (error: Error | null) => void): void {
    this.#reopen(done, () => this.open(false, true))
  }

  removeSetAside(): void {
    this.#changed = this.#changed.then(() => this.#removeSetAside())
  }

  replace(done: (error: Error | null) => void): void {
    this.#reopen(done, async () => {
      const folder = join(this.#root, machinesFolder)
      if (existsSync(folder)) {
        await this.#remove(damagedFolder)
        await renameDurably(folder, join(this.#root, damagedFolder))
      }
      await this.#openIn(machinesFolder)
    })
  }

  async close(): Promise<void> {
    await this.#changed
    await this.#closeStates()
    await this.#remove(waitingFolder).catch(() => {})
  }

  #reopen(done: (error: Error | null) => void, open: () => Promise<void>): void {
    this.#machine.reset()
    this.#isAbandoned = false
    const reopen = async (): Promise<void> => {
      await this.#closeStates()
      await this.#remove(waitingFolder)
      await open()
    }
    this.#changed = this.#changed.then(reopen).then(() => done(null), done)
  }

  async #openIn(folderName: string): Promise<void> {
    assert(this.#states.length === 0, 'the machines are closed before other files are opened')
    const folder = join(this.#root, folderName)
    for (const [name, runner] of this.#machine.diskRunners()) {
      if (!(runner instanceof DefinedRunner)) continue
      const directory = join(folder, name || 'main')
      await makeDurably(folder)
      await makeDurably(directory)
      const state = await runner.definition.open(directory)
      this.#states.push(state)
      runner.open(this.#withRoom(portOf(state)), await state.stored())
      runner.opened(state)
    }
  }

  async #closeStates(): Promise<void> {
    await Promise.allSettled(this.#states.splice(0).map(async (state) => state.close()))
  }

  /** Returns a port whose writes may take the space of the files that were set aside. */
  #withRoom(port: DiskPort): DiskPort {
    return {
      ...port,
      sync: (forgetThrough, done) => {
        // After a crash, the snapshot shows that the files lack entries.
        port.sync(forgetThrough, (ended) => done(this.#isAbandoned ? { value: undefined } : ended))
      },
      apply: (batch, done) => {
        port.apply(batch, (ended) => {
          if ('error' in ended && lacksSpace(ended.error)) this.removeSetAside()
          done(ended)
        })
      },
      restore: (chunks, done) => {
        this.#changed = this.#changed
          .then(() => this.#makeRoomForRestore())
          .then(() => port.restore(chunks, done))
      },
    }
  }

  /** The snapshot that is about to be restored is durable, so no other files are needed. */
  async #makeRoomForRestore(): Promise<void> {
    const neededBytes = (this.#directory?.snapshots?.latest?.size ?? 0) + spareBytes
    const space = await statfs(this.#root).catch(() => null)
    if (space !== null && space.bavail * space.bsize < neededBytes) await this.#removeSetAside()
  }

  async #removeSetAside(): Promise<void> {
    try {
      this.#directory?.removeSetAside()
      await this.#remove(damagedFolder)
    } catch {
      // The write that needs the space reports its own failure.
    }
  }

  #remove(folderName: string): Promise<void> {
    return removePath(join(this.#root, folderName))
  }
}

async function makeDurably(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await syncPath(dirname(directory))
}

/** Converts the promises of a state to callbacks. A restore awaits `pause` after each chunk. */
export function portOf(state: DiskState, pause: () => Promise<void> = nextTurn): DiskPort {
  return {
    apply: (batch, done) => {
      const checked = (results: readonly Uint8Array[]): readonly Uint8Array[] => {
        if (results?.length > 0 && results.length <= batch.commands.length) {
          return results.map(bytesCodec.encode)
        }
        throw new TypeError('apply must return the results of the first commands, at least one')
      }
      settle(
        () => state.apply(batch),
        (ended) => done(diagnosed(state, ended)),
        checked,
      )
    },
    // A stale query comes directly from a caller. All other work begins with the server's clock.
    query: inThisContext((query, done) =>
      settle(() => state.query(query), done, bytesCodec.encode),
    ),
    sync: (forgetThrough, done) =>
      settle(
        () => state.sync(forgetThrough),
        (ended) => done(diagnosed(state, ended)),
      ),
    snapshot: (done, isForMember) =>
      settle(async () => streamOf(await state.snapshot(isForMember)), done),
    restore: (chunks, done) => {
      settle(() => state.restore(inTurns(chunks, pause)).then(() => state.stored()), done)
    },
    comparedIndex: () => state.comparedIndex?.() ?? null,
    describe: () => state.describe?.() ?? {},
    stamp: realStamp,
  }
}

/** A call can fail in any way if its files have just been deleted. The check names that cause. */
function diagnosed<Value>(state: DiskState, ended: Ended<Value>): Ended<Value> {
  try {
    if ('error' in ended) state.check?.()
  } catch (error) {
    if (isDamage(error)) return { error }
  }
  return ended
}

/** Calls `done` with the end of an action: at once, unless that returns a promise. */
function settle<Value>(
  action: () => MaybePromise<Value>,
  done: Done<Value>,
  checked = (value: Value): Value => value,
): void {
  let value: Value
  try {
    const result = action()
    if (typeof (result as Partial<Promise<Value>> | undefined)?.then === 'function') {
      const promise = Promise.resolve(result).then(checked)
      promise.then(
        (value) => done({ value }),
        (error) => done({ error }),
      )
      return
    }
    value = checked(result as Value)
  } catch (error) {
    done({ error })
    return
  }
  done({ value })
}

function streamOf({ chunks, bytes = 0 }: DiskSnapshot): StateStream {
  async function* all(): AsyncGenerator<Uint8Array, null> {
    for await (const chunk of chunks) yield bytesCodec.encode(chunk)
    return null
  }
  const iterator = all()
  // A generator that has not begun would not run its `finally`. So one chunk is read ahead.
  let first: ReturnType<typeof iterator.next> | null = iterator.next()
  first.catch(() => {})
  return {
    bytes,
    next: (done) => {
      const next = first ?? iterator.next()
      first = null
      settle(async () => (await next).value, done)
    },
    close: (done) => settle(async () => void (await iterator.return(null)), done),
  }
}

async function* inTurns(
  chunks: Iterable<Uint8Array>,
  pause: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) {
    yield chunk
    await pause()
  }
}
