/** Opens the on-disk state machines of a server, and connects their promises to its callbacks. */

import { existsSync } from 'node:fs'
import { mkdir, mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { callbackify, promisify } from 'node:util'
import { assert } from '../../base/assert.ts'
import { noSpaceText } from '../../base/space.ts'
import { freeBytesIn, removePath, renameDurably, syncPath } from '../../cluster/disk/index.ts'
import { type FolderPort, MachineFolders, machinesFolder } from '../../cluster/member/index.ts'
import {
  bytesCodec,
  type DiskPort,
  type Done,
  type Ended,
  isDamage,
  isIoError,
  lacksSpace,
  type Runner,
  runnerOf,
  type StateStream,
} from '../../consensus/state-machine/index.ts'
import {
  DefinedRunner,
  type DiskSnapshot,
  type DiskState,
  type MaybePromise,
  realStamp,
} from '../machines/index.ts'
import { bindAsyncContext } from '../runtime/index.ts'
import { warnOnce } from '../settings/index.ts'
import type { Data } from './data-directory.ts'
import { FailedSyncFile } from './failed-sync.ts'
import type { ServerPlan } from './options.ts'

/** Opens the on-disk state machines. Returns `data` with a `close` that closes them too. */
export async function withDiskStates(
  data: Data,
  plan: ServerPlan,
  signal?: AbortSignal,
): Promise<Data> {
  const { dataDir } = plan
  const root = dataDir === null ? await mkdtemp(join(tmpdir(), 'kontiki-')) : resolve(dataDir)
  const machine = runnerOf(plan.machine)
  const machineFiles = new MachineFolders(createFolderPort(root, machine), machine, data.directory)
  const closeStates = async (): Promise<void> => {
    await new Promise<void>((done) => machineFiles.close(done))
    if (dataDir === null) await removePath(root)
  }
  try {
    const open = () =>
      promisify(machineFiles.open).call(machineFiles, data.damage !== null, plan.rebuild)
    await whenThereIsSpace(open, data, root, signal)
  } catch (error) {
    await closeStates()
    throw error
  }
  return { ...data, machineFiles, close: () => closeStates().finally(data.close) }
}

const fullDiskPauseMs = 250

/** On a full disk, gives the log's reserve to `open`. If that is too little, waits for space. */
async function whenThereIsSpace(
  open: () => Promise<void>,
  { storage }: Data,
  root: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await open()
    } catch (error) {
      if (!lacksSpace(error)) throw error
    }
    if (attempt === 1) storage.space?.giveUpReserve?.()
    // No server exists yet that could emit a warning.
    else warnOnce('KONTIKI_DISK_FULL', noSpaceText(root, 'the start of its member', 0))
    await sleep(fullDiskPauseMs)
    signal?.throwIfAborted()
  }
}

function createFolderPort(root: string, machine: Runner): FolderPort {
  const states: DiskState[] = []
  const failedSync = new FailedSyncFile(join(root, machinesFolder, 'sync.failed'))
  /** The states of the files that are in `machinesFolder` now. A sync can outlast its state. */
  let statesOfFiles = new WeakSet<DiskState>()
  let isRestoreExpected = false
  const watchedPortOf = (state: DiskState): DiskPort => {
    const port = portOf(state)
    // A repair closes a state some time before it opens the next one.
    const isOpen = (): boolean => states.includes(state)
    return {
      ...port,
      sync: (forgetThrough, done) => {
        port.sync(forgetThrough, (ended) => {
          if ('error' in ended && isIoError(ended.error) && statesOfFiles.has(state))
            failedSync.set()
          done(ended)
        })
      },
      describe: () => (isOpen() ? port.describe() : {}),
      comparedIndex: () => (isOpen() ? (port.comparedIndex?.() ?? null) : null),
      unconfirmedIndex: () => (isOpen() ? (port.unconfirmedIndex?.() ?? null) : null),
    }
  }
  const open = async (folder: string, adapt: (port: DiskPort) => DiskPort): Promise<void> => {
    assert(states.length === 0, 'the state machines are closed before other files are opened')
    for (const [name, runner] of machine.diskRunners()) {
      if (!(runner instanceof DefinedRunner)) continue
      const directory = join(root, folder, name || 'main')
      await createDirectoryDurably(dirname(directory))
      await createDirectoryDurably(directory)
      const state = await runner.definition.open(directory)
      states.push(state)
      if (folder === machinesFolder) statesOfFiles.add(state)
      const stored = await state.stored()
      // A state machine may keep data outside of its directory, which is as doubtful as the files.
      runner.open(
        adapt(watchedPortOf(state)),
        isRestoreExpected ? { index: 0, results: [] } : stored,
      )
      runner.opened(state)
    }
    isRestoreExpected = false
  }
  return {
    path: root,
    failedSync,
    expectRestore: () => {
      isRestoreExpected = true
    },
    exists: (folder) => existsSync(join(root, folder)),
    lacks: (bytes) => freeBytesIn(root) < bytes,
    open: callbackify(open),
    close: callbackify(async () => {
      await Promise.allSettled(states.splice(0).map(async (state) => state.close()))
    }),
    check: () => {
      for (const state of states) state.check?.()
    },
    rename: callbackify(async (from: string, to: string) => {
      await renameDurably(join(root, from), join(root, to))
      statesOfFiles = new WeakSet()
      failedSync.clear()
    }),
    remove: callbackify((folder: string) => removePath(join(root, folder))),
  }
}

async function createDirectoryDurably(directory: string): Promise<void> {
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
      runWithCallback(
        () => state.apply(batch),
        (ended) => done(withFileCheck(state, ended)),
        checked,
      )
    },
    // Bind only `query`: a stale query is the only call that would run in a caller's async context.
    query: bindAsyncContext((query, done) =>
      runWithCallback(() => state.query(query), done, bytesCodec.encode),
    ),
    sync: (forgetThrough, done) =>
      runWithCallback(
        () => state.sync(forgetThrough),
        (ended) => done(withFileCheck(state, ended)),
      ),
    snapshot: (done, isForMember, forgetThrough) =>
      runWithCallback(
        async () => toStateStream(await state.snapshot(isForMember, forgetThrough)),
        done,
      ),
    restore: (chunks, done) => {
      runWithCallback(
        () => state.restore(withPauses(chunks, pause)).then(() => state.stored()),
        done,
      )
    },
    comparedIndex: () => state.comparedIndex?.() ?? null,
    unconfirmedIndex: () => state.unconfirmedIndex?.() ?? null,
    describe: () => state.describe?.() ?? {},
    stamp: realStamp,
  }
}

/** After an error, checks the files. If they are damaged or deleted, returns that error instead. */
function withFileCheck<Value>(state: DiskState, ended: Ended<Value>): Ended<Value> {
  try {
    if ('error' in ended) state.check?.()
  } catch (error) {
    if (isDamage(error)) return { error }
  }
  return ended
}

/** Calls `done` with the outcome of an action: at once, unless that returns a promise. */
function runWithCallback<Value>(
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

function toStateStream({ chunks, bytes = 0 }: DiskSnapshot): StateStream {
  async function* all(): AsyncGenerator<Uint8Array, null> {
    for await (const chunk of chunks) yield bytesCodec.encode(chunk)
    return null
  }
  const iterator = all()
  // Read one chunk ahead, because closing an unstarted generator skips its `finally` block.
  let first: ReturnType<typeof iterator.next> | null = iterator.next()
  first.catch(() => {})
  return {
    bytes,
    next: (done) => {
      const next = first ?? iterator.next()
      first = null
      runWithCallback(async () => (await next).value, done)
    },
    close: (done) => runWithCallback(async () => void (await iterator.return(null)), done),
  }
}

async function* withPauses(
  chunks: Iterable<Uint8Array>,
  pause: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) {
    yield chunk
    await pause()
  }
}
