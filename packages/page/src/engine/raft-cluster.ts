/** The simulated cluster of Raft, and the description of its servers and messages as plain data. */

import type { SetupCommand } from '@kontiki/testing/internal/sim/portable.js'
import {
  ScenarioCluster,
  type ScenarioServer,
  setupOf,
  unobserved,
} from '@kontiki/testing/internal/sim/portable.js'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import {
  describeEntry,
  describeMessage,
  type Entry,
  leaderIdOf,
  type Message,
  type RaftState,
} from 'kontiki/internal/consensus/raft/index.js'
import type { EntryView, PeerView, ServerView, TimerView } from './recording.ts'
import type { MessageDescription, Subject } from './subject.ts'

export class RaftSubject implements Subject {
  readonly cluster: ScenarioCluster
  readonly #viewCaches: ReadonlyMap<string, ServerViewCache>
  /** Servers whose disk writes are delayed. It excludes disks that the script itself has paused. */
  readonly #delayedDiskIds = new Set<string>()

  /** `isVerified` turns on the core's own checks, which end a run before any harm is visible. */
  constructor(setup: readonly SetupCommand[], isVerified: boolean) {
    const { options, ...given } = setupOf(setup, () => unobserved)
    this.cluster = new ScenarioCluster({ ...given, options: { verify: isVerified, ...options } })
    const { cluster } = this
    this.#viewCaches = new Map(
      cluster.ids.map((id) => [id, new ServerViewCache(cluster.server(id))]),
    )
  }

  viewOf(id: string, now: number, isRunning: boolean): ServerView {
    return (this.#viewCaches.get(id) as ServerViewCache).viewAt(now, isRunning)
  }

  describe(message: Message): MessageDescription {
    const { kind, term } = message
    const isRequest = kind.endsWith('Request')
    return {
      asRaft: message,
      text: describeMessage(message),
      term,
      isRequest,
      isLoaded: carriesData(message),
    }
  }

  isSaving(id: string): boolean {
    return this.#delayedDiskIds.has(id) && this.cluster.server(id).disk.isBusy
  }

  save(id: string): void {
    this.cluster.save(id)
  }

  startDiskDelays(): void {
    for (const id of this.cluster.ids) {
      const { disk } = this.cluster.server(id)
      if (disk.mode !== 'saves') continue
      disk.mode = 'holds'
      this.#delayedDiskIds.add(id)
    }
  }

  resumePausedDisks(): void {
    for (const id of this.cluster.ids) {
      if (this.cluster.server(id).disk.mode === 'holds') this.#delayedDiskIds.add(id)
    }
  }

  endDiskDelays(): void {
    for (const id of this.#delayedDiskIds) this.cluster.setDisk(id, 'saves')
    this.#delayedDiskIds.clear()
  }
}

/** Caches the view of each entry, so that the same entry always gives the same object. */
const entryViews = new WeakMap<Entry, EntryView>()

export function entryView(entry: Entry): EntryView {
  const known = entryViews.get(entry)
  if (known !== undefined) return known
  const { index, term, kind } = entry
  const view: EntryView = {
    index,
    term,
    kind: kind === 'noop' || kind === 'configuration' ? kind : 'command',
    text: textOf(entry),
  }
  entryViews.set(entry, view)
  return view
}

/** Returns an entry's text for display; '' if a scenario has specified only its term. */
function textOf(entry: Entry): string {
  const { index, term, kind, command } = entry
  if (kind === 'noop') return ''
  if (kind === 'configuration') return describeEntry(entry).replace(/^\S+ /, '')
  const text = utf8Decode(command) ?? `${command.length} bytes`
  return text === `${index}@${term}` ? '' : text
}

/** Identifies the version of the log that a view shows, to detect changes. */
interface LogVersion {
  readonly state: RaftState
  readonly epoch: number
  readonly baseIndex: number
  readonly lastIndex: number
}

/** Describes one server after each event, and keeps the previous description if nothing changed. */
class ServerViewCache {
  readonly #server: ScenarioServer
  #logVersion: LogVersion | null = null
  #view: ServerView | null = null

  constructor(server: ScenarioServer) {
    this.#server = server
  }

  viewAt(now: number, isRunning: boolean): ServerView {
    const { state } = this.#server
    const view = state === null ? this.#stoppedView() : this.#runningView(state, now, isRunning)
    this.#view = reuseViewIfEqual(this.#view, view)
    return this.#view
  }

  #runningView(state: RaftState, now: number, isRunning: boolean): ServerView {
    const { role } = state
    const { isSuspended, clock } = this.#server
    const length = state.options.electionTimeoutMaxMs
    const left = Math.max(0, state.electionDeadline - clock.now())
    const hasTimer = role.kind !== 'leader' && !isSuspended
    return {
      id: state.id,
      status: isSuspended ? 'paused' : 'running',
      role: role.kind,
      currentTerm: state.currentTerm,
      votedFor: state.votedFor,
      leaderId: leaderIdOf(state),
      commitIndex: state.commitIndex,
      lastApplied: state.lastApplied,
      durableIndex: Math.min(state.durableIndex, state.log.lastIndex),
      baseIndex: state.log.baseIndex,
      log: this.#logOf(state),
      votes: 'votesGranted' in role ? [...role.votesGranted].sort() : [],
      peers: role.kind === 'leader' ? [...role.peers.values()].map(peerView) : [],
      timer: hasTimer ? { at: now, left, length, isRunning } : null,
    }
  }

  #logOf(state: RaftState): readonly EntryView[] {
    const { log } = state
    const { epoch, baseIndex, lastIndex } = log
    const source = this.#logVersion
    const isKnown =
      source?.state === state &&
      source.epoch === epoch &&
      source.baseIndex === baseIndex &&
      source.lastIndex === lastIndex
    if (isKnown && this.#view !== null) return this.#view.log
    this.#logVersion = { state, epoch, baseIndex, lastIndex }
    return log.slice(log.firstIndex, lastIndex + 1).map(entryView)
  }

  /** Describes a stopped server from the contents of its disk. */
  #stoppedView(): ServerView {
    const disk = this.#server.durable()
    // The disk of a stopped server changes only when it is wiped, which resets its term.
    const known = this.#view
    if (known?.status === 'stopped' && known.currentTerm === disk.currentTerm) return known
    this.#logVersion = null
    return stoppedView(this.#server.id, disk)
  }
}

export function stoppedView(id: string, disk: Recovered): ServerView {
  const { currentTerm, votedFor, entries, snapshot } = disk
  const baseIndex = snapshot?.lastIndex ?? 0
  return {
    id,
    status: 'stopped',
    role: 'follower',
    currentTerm,
    votedFor,
    leaderId: null,
    commitIndex: baseIndex,
    lastApplied: baseIndex,
    durableIndex: baseIndex + entries.length,
    baseIndex,
    log: entries.map(entryView),
    votes: [],
    peers: [],
    timer: null,
  }
}

function peerView({ id, nextIndex, matchIndex }: PeerView): PeerView {
  return { id, nextIndex, matchIndex }
}

/**
 * Returns the previous view if it equals the new one, so that the page redraws only what has
 * changed. A timer that has only counted down is treated as unchanged.
 */
export function reuseViewIfEqual(known: ServerView | null, view: ServerView): ServerView {
  if (known === null) return view
  const isOn = known.timer !== null && view.timer !== null && isSameTimer(known.timer, view.timer)
  const next = isOn ? { ...view, timer: known.timer } : view
  return isSameView(known, next) ? known : next
}

function isSameTimer(a: TimerView, b: TimerView): boolean {
  if (a.isRunning !== b.isRunning || a.length !== b.length) return false
  const passed = a.isRunning ? b.at - a.at : 0
  return Math.abs(a.left - passed - b.left) < 0.01
}

/** Whether two descriptions are equal. Their logs are equal only if they are the same object. */
function isSameView(a: ServerView, b: ServerView): boolean {
  if (a === b) return true
  const keys = Object.keys(a) as (keyof ServerView)[]
  return keys.every((key) => {
    const [one, other] = [a[key], b[key]]
    if (one === other) return true
    if (key === 'votes') return a.votes.join() === b.votes.join()
    return key === 'peers' && a.peers.map(textOfPeer).join() === b.peers.map(textOfPeer).join()
  })
}

function textOfPeer({ id, nextIndex, matchIndex }: PeerView): string {
  return `${id} ${nextIndex} ${matchIndex}`
}

function carriesData(message: Message): boolean {
  if (message.kind === 'appendEntriesRequest') return message.entries.length > 0
  return message.kind === 'installSnapshotRequest'
}
