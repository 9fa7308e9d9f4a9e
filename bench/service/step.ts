/** One step of the service: offers a rate for a time, and judges the result. */
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import type { Group } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import { figure } from '../load/table.mjs'
import type { Failure } from './instance.ts'
import { requestKinds } from './requests.ts'
import { resourcesOf } from './resources.ts'
import type { Figures } from './rounds.ts'
import { instances, type Outcome, p99Of, type Traffic } from './traffic.ts'
import type { StartedSystem } from './turns.ts'

export const p99MsMax = 250

/** The workers keep up if the last job is done this soon after the last request. */
const jobsLagMsMax = 1000

const recoveryMs = 400

interface Service {
  readonly system: StartedSystem<Group>
  readonly group: Group
  readonly traffic: Traffic
}

interface Step {
  readonly figures: Figures
  readonly failures: number
  readonly hasPassed: boolean
}

/** Runs a step in the system's turn, and prints the result. */
export async function runStep(service: Service, rate: number, ms: number): Promise<Step> {
  const { system, group, traffic } = service
  await recover(service)
  const outcomes: Outcome[] = []
  const problems: string[] = []
  const before = await resourcesOf(system.pids)
  const untilMs = performance.now() + ms
  const isOver = (): boolean => {
    // A longer overload would only take time, and disturb the next step.
    if (traffic.inFlight > rate) problems.push('the requests of a whole second are waiting')
    return problems.length > 0 || performance.now() >= untilMs
  }
  await traffic.offer(rate, isOver, (outcome) => outcomes.push(outcome))
  const answeredMs = performance.now()
  await traffic.waitForJobs()
  if (performance.now() - answeredMs > jobsLagMsMax) problems.push('the workers fall behind')
  const after = await resourcesOf(system.pids)

  const errors = [
    ...outcomes.flatMap(({ error }) => error ?? []),
    ...(await group.askAll<Failure[]>('takeFailures')).flat().map(({ text }) => text),
  ]
  if (errors.length > 0) problems.push(`${errors.length} failures, such as: ${errors[0]}`)
  const cpuMs = (after.cpuMs - before.cpuMs) / outcomes.length
  const figures: Figures = {
    'memory of all processes, MiB': after.memoryMiB,
    'CPU time of a request, ms': cpuMs,
  }
  const latencies: string[] = []
  for (const kind of requestKinds) {
    const p99Ms = p99Of(outcomes.filter(({ request }) => request.kind === kind))
    figures[`p99 of ${kind}, ms`] = p99Ms
    latencies.push(`${kind} ${Math.round(p99Ms)}`)
    if (p99Ms >= p99MsMax && problems.length === 0) problems.push('too slow')
  }
  const costs = `${figure(cpuMs)} CPU ms, ${figure(after.memoryMiB)} MiB`
  const verdict = problems.join('; ') || 'passed'
  const offered = `${system.name} at ${figure(rate)}/s`
  console.log(`  ${offered}: p99 ms of ${latencies.join(', ')}; ${costs}: ${verdict}`)
  return { figures, failures: errors.length, hasPassed: problems.length === 0 }
}

/** Lets a system that was stopped reconnect and take its locks again. Nothing counts meanwhile. */
async function recover({ group, traffic }: Service): Promise<void> {
  const operation = () => traffic.send()
  await Promise.all(instances.map(operation))
  const answeredMs = Date.now()
  await closedLoop({ inFlight: 16, warmUpMs: 0, measureMs: recoveryMs, operation })
  // Kontiki reports the runs that the task has missed only when it runs again.
  await waitFor('the task runs again', async () => {
    return Math.max(...(await group.askAll<number>('lastTaskStartMs'))) > answeredMs
  })
  await traffic.waitForJobs()
  await group.askAll('takeFailures')
}
