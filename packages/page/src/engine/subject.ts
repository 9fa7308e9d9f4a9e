/**
 * The protocol-independent interface through which a session uses a simulated cluster.
 * raft-cluster.ts and alpo-cluster.ts implement it.
 */
import type {
  ManualCluster,
  ManualNetwork,
  ManualServer,
  RoutedMessage,
  Transcript,
} from '@kontiki/testing/internal/sim/portable.js'
import type { ServerView } from './recording.ts'
import type { StoryMessage } from './story.ts'

/** The parts of a cluster that do not depend on its protocol. */
type AnyCluster = Pick<
  ManualCluster<RoutedMessage, ManualServer>,
  'ids' | 'server' | 'act' | 'together' | 'setClock' | 'wake' | 'stuck'
> & {
  readonly network: Pick<
    ManualNetwork<RoutedMessage>,
    | ('datagrams' | 'isCut' | 'isHeld' | 'matching' | 'remove')
    | ('countAnew' | 'delivered' | 'deliverOne' | 'oneByOne')
  >
  readonly transcript: Pick<Transcript<RoutedMessage>, 'isBrief' | 'take'>
}

export interface Subject {
  readonly cluster: AnyCluster
  /** Describes a server. If nothing has changed, the result is the same object as before. */
  viewOf(id: string, now: number, isRunning: boolean): ServerView
  /** Describes a message. `request` is the message whose delivery caused it, if any. */
  describe(message: RoutedMessage, request: RoutedMessage | null): MessageDescription
  /** Whether the server waits for its disk. */
  isSaving(id: string): boolean
  /** Completes the write that the server waits for. */
  save(id: string): void
  /** Gives all disk writes a delay from now on. */
  startDiskDelays(): void
  /** Gives the same delay to the disks that the script has paused, and will not resume. */
  resumePausedDisks(): void
  /** Completes the pending disk writes, and makes all later writes instant. */
  endDiskDelays(): void
}

export interface MessageDescription {
  /** The message for the story, translated to its Raft equivalent if necessary. */
  readonly asRaft: StoryMessage
  readonly text: string
  readonly term: number
  readonly isRequest: boolean
  /** Whether the message carries entries or a snapshot. */
  readonly isLoaded: boolean
}
