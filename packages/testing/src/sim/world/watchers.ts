/**
 * Programs that watch the store. Each one is connected to one server after another, and continues
 * after the last revision that it has seen. Some are slow. If a compaction has deleted changes that
 * a program has not received, it reads the keys again and watches from there.
 */
import { bytesEqual, utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  decodeStoreResult,
  defaultRange,
  defaultWatch,
  encodeStoreRequest,
  encodeStoreResult,
  type KeyRange,
  keysWithPrefix,
  type StoreMachine,
  type StoreResult,
  type Watch,
  type WatchRequest,
} from 'kontiki/internal/store/machine/index.js'
import { executeInModel, type StoreHistory, WatchCheck } from '../../linearizability/index.ts'
import type { SimProcess } from '../network/connections.ts'
import { longTimeoutClient } from './clients.ts'
import type { SimServer } from './machine.ts'
import type { ServerProcess } from './process.ts'
import { verify } from './rules.ts'
import type { World } from './world.ts'

/** A running server with its store. */
export interface StoreHost {
  readonly owner: SimServer
  readonly life: ServerProcess
  readonly process: SimProcess
  readonly machine: StoreMachine
}

/** Starts a program that watches inside a server's process, or over the network. */
export function startWatcher(watcher: Watcher): void {
  if (watcher.random.chance(0.5)) watchLocally(watcher)
  else watchRemotely(watcher)
}

interface Watcher {
  readonly world: World
  readonly name: string
  readonly hosts: ReadonlyMap<string, StoreHost>
  readonly history: StoreHistory
  readonly random: Random
}

interface LocalWatcher extends Watcher {
  readonly request: WatchRequest
  readonly check: WatchCheck
  /** The time that the watcher needs to process one message. */
  readonly processingMs: Milliseconds
}

/** Watches on one server for a while, then reconnects to a random one, and so on. */
function watchLocally(watcher: Watcher): void {
  const { world, hosts, history, random } = watcher
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as Milliseconds
  const processingMs = random.pick([0, 0, 10, 300])
  const request = {
    keys: drawKeys(random),
    fromRevision: null,
    withPrevious: random.chance(0.5),
    withoutPuts: random.chance(0.1),
    withoutDeletions: random.chance(0.1),
  }
  const check = new WatchCheck(request, history, history.last.revision + random.pick([0, 1, 19]))
  const local = { ...watcher, request, check, processingMs }
  const begin = (): void => {
    const active = [...hosts.values()].filter(({ owner }) => owner.isActive)
    const disconnect = active.length > 0 ? connect(local, random.pick(active)) : null
    world.later(timeoutMs * random.between(1, 20), () => {
      disconnect?.()
      begin()
    })
  }
  begin()
}

/** Watches on one server, until the returned function is called. */
function connect(watcher: LocalWatcher, { owner, process, machine }: StoreHost): () => void {
  const { world, name, history, request, check, processingMs } = watcher
  let isConnected = true
  let isReadScheduled = false
  const failOn = (problem: string | null): void =>
    verify(world, 'a local watch is complete', problem && `${name} on ${owner.id}: ${problem}`)
  const open = (): Watch =>
    machine.watches.open({ ...request, fromRevision: check.nextRevision }, scheduleRead)
  const scheduleRead = (): void => {
    if (isReadScheduled || !isConnected) return
    isReadScheduled = true
    process.at(world.now + processingMs, takeMessage)
  }
  const takeMessage = (): void => {
    isReadScheduled = false
    if (!isConnected) return
    const message = watch.take()
    if (message === null) failOn(check.progressed(machine.watches.revision))
    else if (message.kind === 'changes') {
      failOn(check.reported(message.revision, message.changes, machine.watches.compactRevision))
    } else if (message.kind === 'compacted') {
      world.marks.hit('watch overtaken by a compaction')
      failOn(check.compacted(message.compactRevision))
      relistAndWatch()
    }
    if (message !== null) scheduleRead()
  }
  /** Reads the watched keys again, and starts a new watch after the revision of that read. */
  const relistAndWatch = (): void => {
    const query = { ...defaultRange, keys: request.keys }
    const listed = machine.answer(query)
    if (listed.kind !== 'range') return
    const state = history.at(listed.revision)
    const expected = state && encodeStoreResult(executeInModel(state, query, 0).result)
    const isRight = expected !== undefined && bytesEqual(expected, encodeStoreResult(listed))
    if (!isRight) failOn(`it reads wrong keys at revision ${listed.revision}`)
    check.nextRevision = listed.revision + 1
    watch = open()
  }
  let watch = open()
  world.trace.add('client', -1, `watches ${owner.id} from revision ${check.nextRevision} on`, name)
  const firstRevision = world.firstCounters?.revision ?? 1
  if (check.nextRevision > firstRevision + 1) world.marks.hit('watch continued on a server')
  scheduleRead()
  return () => {
    isConnected = false
    if (process.isGone) return
    if (!isReadScheduled && !watch.isUpToDate) failOn('it was not woken for a change')
    watch.close()
  }
}

/** Watches as `connectStore` does, through one client after another. */
function watchRemotely({ world, name, history, random }: Watcher): void {
  const timeoutMs = world.options.raft.electionTimeoutMaxMs as Milliseconds
  const keys = drawKeys(random)
  const check = new WatchCheck({ ...defaultWatch, keys }, history, history.last.revision + 1)
  const problemIn = (result: StoreResult | null): string | null => {
    if (result?.kind === 'error' && result.code === 'compacted') {
      const { compactRevision, revision } = history.last
      const problem = check.compacted(compactRevision)
      // A real client would now read the keys again, and watch from the current revision.
      check.nextRevision = revision + 1
      return problem
    }
    if (result?.kind !== 'changes') return `it gets the answer ${result?.kind}`
    const { next, changes } = result
    // Ignore the last revision if its changes are incomplete. The next poll requests it again.
    const whole = changes.filter(
      ({ modRevision }) => next.skip === 0 || modRevision < next.revision,
    )
    return check.received(whole) ?? check.progressed(next.revision - 1)
  }
  const begin = (): void => {
    const core = longTimeoutClient(world, name, random)
    let isClosed = false
    const poll = (): void => {
      if (isClosed) return
      const from = { revision: check.nextRevision, skip: 0 }
      const query = encodeStoreRequest({ kind: 'changes', keys, from })
      core.call('watch', { query }, { timeoutMs: Number.POSITIVE_INFINITY }, (result) => {
        if (isClosed) return
        if (result.error !== null) return world.later(timeoutMs, poll)
        const problem = problemIn(decodeStoreResult(result.changes))
        verify(world, 'a remote watch is complete', problem && `${name}: ${problem}`)
        poll()
      })
    }
    poll()
    world.later(timeoutMs * random.between(5, 50), () => {
      isClosed = true
      core.close()
      begin()
    })
  }
  begin()
}

function drawKeys(random: Random): KeyRange {
  const key = utf8Encode(`k${random.integer(0, 3)}`)
  if (random.chance(0.3)) return { kind: 'key', key }
  if (random.chance(0.3)) return { kind: 'range', first: key, end: null }
  return keysWithPrefix(utf8Encode(random.pick(['', 'k'])))
}
