/**
 * The parts of the simulator that the web page runs in a browser. They must not import the Kontiki
 * library, which needs Node.
 */

export {
  CheckedState,
  CommittedLedger,
  checkLeaderAppendOnly,
  checkLogMatching,
  ElectionSafety,
  KnownEntries,
  LeaderCompleteness,
  StateMachineSafety,
  VoteLedger,
} from './checkers/figure-3-2.ts'
export type { Invariant } from './checkers/index.ts'
export { Checkers, InvariantError } from './checkers/index.ts'
export type { Breach } from './checkers/invariant-error.ts'
export { Platform } from './discovery/platform.ts'
export type { CrashKind } from './disk/disk.ts'
export { ObservedStorage } from './disk/observed-storage.ts'
export type { Exploration, Scope } from './explore/index.ts'
export { defaultScope, explore } from './explore/index.ts'
export type { GivenParts, RunningHost } from './hosts/sim-host.ts'
export { SimHost } from './hosts/sim-host.ts'
export { drawLimits } from './limits.ts'
export type {
  ConnectionOptions,
  SimProcess,
} from './network/connections.ts'
export { SimConnections } from './network/connections.ts'
export type { NetworkOptions } from './network/messages.ts'
export { faultless, SimNetwork } from './network/messages.ts'
export { SimServerConnections } from './network/server-connections.ts'
export { among, bothWays, oneWay, splitOffServer } from './network/topology.ts'
export { messageIn } from './network/wire-format.ts'
export { ScenarioCluster } from './scenario/cluster.ts'
export type {
  Command,
  Expectation,
  ExpectedField,
  MessageSort,
  SetupCommand,
  Sight,
} from './scenario/commands.ts'
export { formatTerms } from './scenario/commands.ts'
export { parseScenario, runScenario, ScenarioError } from './scenario/index.ts'
export type { Actions, LogOutline, ManualServer } from './scenario/manual-cluster.ts'
export { ManualCluster, Tasks } from './scenario/manual-cluster.ts'
export type { Datagram, RoutedMessage } from './scenario/network.ts'
export { ManualNetwork } from './scenario/network.ts'
export type { ActionCommand } from './scenario/run.ts'
export { addProtocol, isSetup, setupOf } from './scenario/run.ts'
export type { Block, Scenario, Step } from './scenario/scenario.ts'
export { impossible } from './scenario/scenario.ts'
export { ManualClock, ScenarioServer } from './scenario/server.ts'
export { Transcript, unobserved } from './scenario/transcript.ts'
export { defaultHunt, hunt, writeScenario } from './shrink/index.ts'
export { RandomFaults } from './test-cluster/random-faults.ts'
export { SimClock } from './time/clock.ts'
export { ClusterProcess } from './time/process.ts'
export { Simulation } from './time/simulation.ts'
export type { Mark } from './trace/coverage.ts'
export { Marks, markNames } from './trace/coverage.ts'
export type { TraceEvent } from './trace/trace.ts'
export { Trace, traceHeading, traceLine } from './trace/trace.ts'
export { Operator } from './workloads/operator.ts'
export { type Broken, CheckedSimulation, type Failure, failureOf } from './world/failure.ts'
export type { FaultTarget } from './world/nemesis.ts'
export { Nemesis } from './world/nemesis.ts'
export type { FaultKind, RunOptions, WorkloadKind } from './world/options.ts'
export { ClientStoreView } from './world/sim-client.ts'
export type { Director } from './world/world.ts'
