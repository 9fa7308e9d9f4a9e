/** A simulated cluster with a SQLite database, and without the store. */
import { defineDatabase } from '@kontiki/sqlite'
import { definitionNames, simulatedClient, withRuntime } from '@kontiki/sqlite/internal'
import { type DefinedRunner, diskCodecs } from 'kontiki/internal/api/machines/index.js'
import { Operations } from 'kontiki/internal/api/runtime/index.js'
import { checkNames } from 'kontiki/internal/base/options.js'
import type { StateMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import { Cluster } from './cluster.ts'
import { clusterTimeoutMs, type DatabaseClusterSettings } from './cluster-settings.ts'
import type { DatabaseCluster } from './cluster-types.ts'
import type { RunningHost, TestServer } from './sim/index.ts'
import { EmbeddedServer } from './simulated-member.ts'
import { ProcessRuntime } from './simulated-program.ts'

/** The wall-clock time at which the cluster starts. */
const startDateMs = Date.UTC(2030, 0, 1)

export function openDatabaseCluster(
  servers: number,
  { database, ...others }: DatabaseClusterSettings,
): DatabaseCluster {
  checkNames('database', database, definitionNames)
  const { timeoutMs = clusterTimeoutMs } = others
  const machine = defineDatabase(database)
  // The cast is safe: `checkMachine` accepts a state machine runner too.
  const stateMachine = () => machine.create() as unknown as StateMachine
  const cluster = new Cluster(
    servers,
    { ...others, stateMachine, codecs: diskCodecs },
    { startDateMs },
  )
  const db = cluster.extend((world, time) => {
    world.onStart = (started: TestServer) => {
      const running = started.running as RunningHost
      const server = new EmbeddedServer(world, time, running)
      const runner = running.parts.plan.machine as DefinedRunner
      const target = new Operations(running.host.client, diskCodecs, true)
      const member = { server, whenOpen: runner.whenOpen.bind(runner) }
      started.program = server
      // `callsOf` also starts the database's write lock and its comparison of the copies.
      withRuntime(machine, server).callsOf(target, server.timeOfCalls(timeoutMs), member)
    }
    for (const server of world.servers) world.onStart(server)
    const runtime = new ProcessRuntime(world, time, world.makeProcess('client'))
    const calls = machine.rawCallsOf(cluster, runtime.timeOfCalls(timeoutMs))
    return simulatedClient(calls, database.migrations ?? [], timeoutMs, runtime)
  })
  cluster.compareDatabases = () => db.compare()
  return Object.assign(cluster, { db })
}
