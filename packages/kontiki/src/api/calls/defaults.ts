/** The defaults and checks that `openServer` and `openReplica` have in common. */
import { checkNames, OptionError, withoutUndefined } from '../../base/options.ts'
import { type ClientOptions, clientOptions } from '../../consensus/client/index.ts'
import { defaultOptions, type RaftOptions, raftOptions } from '../../consensus/raft/index.ts'
import {
  type GivenServiceOptions,
  type GivenSnapshotOptions,
  type SnapshotOptions,
  serviceOptions,
  snapshotOptions,
} from '../../consensus/replica/index.ts'
import { forwardedBytesMax } from '../../consensus/wire/index.ts'

const electionTimeoutMaxMs = 400

/**
 * The library's Raft options. Its timeouts are longer than the core's, because the server shares
 * its event loop with an application, and 100 ms of work there must not cause an election.
 */
export const raftDefaults: Partial<RaftOptions> = {
  electionTimeoutMinMs: 200,
  electionTimeoutMaxMs,
  adaptiveTimeoutMaxMs: 5000,
  heartbeatIntervalMs: 50,
  preVote: true,
  announceCommits: true,
  tolerateSlowDisks: true,
  // Estimate the size of entries: the exact size is slower, and TCP has no tight size limit.
  sizeOfEntry: defaultOptions.sizeOfEntry,
}

/** The limit on pending requests of a server's own client, and on stored responses per session. */
const pendingRequestsMax = 16 * 1024

type GivenReplicaOptions = {
  readonly [Name in keyof ReplicaOptions]?: ReplicaOptions[Name] | undefined
}

interface ReplicaOptions {
  readonly raft?: Partial<RaftOptions>
  readonly service?: GivenServiceOptions
  readonly snapshots?: GivenSnapshotOptions
}

/**
 * Checks the options that servers and simulated clusters have in common, and fills in the defaults
 * of the library. `defaults` override the library's defaults.
 */
export function replicaOptions(
  { raft, service, snapshots }: GivenReplicaOptions,
  defaults: GivenReplicaOptions = {},
): Required<ReplicaOptions> & { readonly snapshots: SnapshotOptions } {
  checkOptionGroups({ raft, service, snapshots, sessions: service?.sessions })
  const given = { ...defaults.raft, ...withoutUndefined(raft) }
  const isFixed = (given.electionTimeoutMinMs ?? given.electionTimeoutMaxMs) !== undefined
  const { electionTimeoutMinMs: minMs = 0 } = given
  if (2 * minMs > electionTimeoutMaxMs) given.electionTimeoutMaxMs ??= 2 * minMs
  const options = {
    raft: { ...raftDefaults, ...(isFixed ? { adaptiveTimeoutMaxMs: null } : {}), ...given },
    service: {
      ...withoutUndefined(service),
      sessions: { responsesMax: pendingRequestsMax, ...withoutUndefined(service?.sessions) },
    },
    snapshots: snapshotOptions({ ...defaults.snapshots, ...withoutUndefined(snapshots) }),
  }
  // These calls only validate. The complete options are built later, where they are used.
  raftOptions(options.raft)
  serviceOptions(options.service)
  return options
}

/** Returns the options of a server's own client, which calls that server without a connection. */
export function ownClientOptions(given: Partial<ClientOptions> = {}): ClientOptions {
  return clientOptions(
    { inFlightMax: pendingRequestsMax, sequenceSpanMax: pendingRequestsMax, ...given },
    forwardedBytesMax,
  )
}

/**
 * Checks that each group of options is an object. This needs the original settings: after merging
 * them with the defaults, a wrong type no longer shows.
 */
function checkOptionGroups(parts: Readonly<Record<string, unknown>>): void {
  for (const [name, given] of Object.entries(parts)) {
    if (given !== undefined) checkNames(name, given, Object.keys(Object(given)))
  }
}

export const stateMachineMethods: readonly string[] = ['apply', 'query', 'snapshot', 'restore']

/** Throws an {@link OptionError} unless the value of a setting has all these methods. */
export function checkMethods(option: string, given: unknown, methods: readonly string[]): void {
  const missing = methods.find((method) => typeof Object(given)[method] !== 'function')
  if (missing !== undefined) throw new OptionError(option, `must have a method ${missing}`)
}
