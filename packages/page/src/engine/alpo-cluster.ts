/**
 * The simulated cluster of ALPO, the predecessor of Raft. Its servers and messages are described in
 * the words of Raft, so that the page and the story show both protocols alike.
 */
import {
  type AlpoState,
  describeMessage,
  isRequest,
  type Message,
} from '@kontiki/course/internal/alpo/index.js'
import { type AlpoCluster, openAlpoCluster } from '@kontiki/course/internal/alpo-sim/portable.js'
import type { SetupCommand } from '@kontiki/testing/internal/sim/portable.js'
import type { Entry } from 'kontiki/internal/consensus/raft/index.js'
import { entryView, reuseViewIfEqual, stoppedView } from './raft-cluster.ts'
import type { EntryView, PeerView, ServerView } from './recording.ts'
import type { StoryMessage } from './story.ts'
import type { MessageDescription, Subject } from './subject.ts'

export class AlpoSubject implements Subject {
  readonly cluster: AlpoCluster
  readonly #lastViews = new Map<string, ServerView>()

  constructor(setup: readonly SetupCommand[]) {
    this.cluster = openAlpoCluster(setup)
  }

  viewOf(id: string, now: number, isRunning: boolean): ServerView {
    const { state, saved, clock } = this.cluster.server(id)
    const known = this.#lastViews.get(id) ?? null
    const entries = state?.log.slice(1, state.log.lastIndex + 1) ?? saved
    const log = reuseLogIfEqual(known?.log ?? [], entries.map(entryView))
    const disk = { id, baseIndex: 0, log, durableIndex: saved.length, leaderId: null }
    const left = Math.max(0, (state?.electionDeadline ?? 0) - clock.now())
    const own =
      state === null ? stoppedState(id, saved) : runningState(state, { at: now, left, isRunning })
    const view = reuseViewIfEqual(known, { ...own, ...disk })
    this.#lastViews.set(id, view)
    return view
  }

  describe(message: Message, request: Message | null): MessageDescription {
    const term = message.senderTerm
    const asRaft = toRaftMessage(message, request)
    const isLoaded = message.kind === 'appendEntry'
    const text = describeMessage(message)
    return { asRaft, text, term, isRequest: isRequest(message), isLoaded }
  }

  // Always false: ALPO's simulated disk saves at once.

  isSaving(): boolean {
    return false
  }

  save(): void {}

  startDiskDelays(): void {}

  resumePausedDisks(): void {}

  endDiskDelays(): void {}
}

type OwnState = Omit<ServerView, 'id' | 'baseIndex' | 'log' | 'durableIndex' | 'leaderId'>

function runningState(
  { role, currentTerm, vote, fullyReplicated, clusterMap, serverId, options }: AlpoState,
  timer: { readonly at: number; readonly left: number; readonly isRunning: boolean },
): OwnState {
  const others = clusterMap.filter((id) => id !== serverId)
  const peerView = (id: string): PeerView => {
    const matchIndex = role.kind === 'leader' ? (role.accepted.get(id) ?? 0) : 0
    return { id, matchIndex, nextIndex: matchIndex + 1 }
  }
  return {
    status: 'running',
    role: role.kind === 'passive' ? 'follower' : role.kind,
    currentTerm,
    votedFor: vote?.serverId ?? null,
    commitIndex: fullyReplicated,
    lastApplied: fullyReplicated,
    votes: role.kind === 'candidate' ? [...role.votes].sort() : [],
    peers: role.kind === 'leader' ? others.map(peerView) : [],
    timer: role.kind === 'leader' ? null : { ...timer, length: options.electionTimeoutMaxMs },
  }
}

/** Describes a stopped server. ALPO stores only its log, so its term is that of its last entry. */
function stoppedState(id: string, entries: readonly Entry[]): OwnState {
  return stoppedView(id, { currentTerm: entries.at(-1)?.term ?? 0, votedFor: null, entries })
}

function reuseLogIfEqual(
  known: readonly EntryView[],
  log: readonly EntryView[],
): readonly EntryView[] {
  return known.length === log.length && known.every((one, i) => one === log[i]) ? known : log
}

/** Translates a message of ALPO to the Raft message with the same purpose. */
function toRaftMessage(message: Message, request: Message | null): StoryMessage {
  const { from, to, senderTerm: term } = message
  const route = { from, to, term }
  switch (message.kind) {
    case 'requestVote': {
      const { lastLogId: lastLogIndex, lastTerm: lastLogTerm } = message
      return { kind: 'requestVoteRequest', ...route, lastLogIndex, lastLogTerm }
    }
    case 'requestVoteAnswer':
      return { kind: 'requestVoteResponse', ...route, voteGranted: message.granted }
    case 'appendEntry': {
      const { entry, prevTerm: prevLogTerm } = message
      return { kind: 'appendEntriesRequest', ...route, prevLogIndex: entry.index - 1, prevLogTerm }
    }
    case 'heartbeat': {
      const { lastLogId: prevLogIndex, lastTerm: prevLogTerm } = message
      return { kind: 'appendEntriesRequest', ...route, prevLogIndex, prevLogTerm }
    }
    case 'appendEntryAnswer':
      return { kind: 'appendEntriesResponse', ...route, success: message.accepted }
    case 'heartbeatAnswer':
      return { kind: 'appendEntriesResponse', ...route, success: true }
    case 'rejection':
      return request?.kind === 'requestVote'
        ? { kind: 'requestVoteResponse', ...route, voteGranted: false }
        : { kind: 'appendEntriesResponse', ...route, success: false }
  }
}
