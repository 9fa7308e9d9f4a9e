/** Faults of worker processes that share a member. Only simulations with programs have workers. */
import type { Fault } from '../hosts/nemesis.ts'

export const workerFaults: readonly Fault[] = [
  {
    name: 'takeovers',
    description: 'the process that runs a member ends, and another worker takes over',
    everyMsOnHosts: { discovery: 4000 },
    strikeHost: ({ world }, server) => {
      for (const workload of world.workloads) workload.takeOver?.(server)
    },
  },
  {
    name: 'workerStops',
    description: 'all workers of an instance get SIGTERM together',
    everyMsOnHosts: { discovery: 8000 },
    strikeHost: ({ world }, server) => {
      for (const workload of world.workloads) workload.stopWorkers?.(server)
    },
  },
]
