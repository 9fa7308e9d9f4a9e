/** Measures a running service: its highest rate, and its latencies and costs at that rate. */
import type { Settings } from '../load/benchmark.js'
import type { Group } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import { figure } from '../load/table.mjs'
import type { Failure } from './instance.ts'
import { findHighestRate } from './rate-search.ts'
import { requestKinds } from './requests.ts'
import { descendantsOf, resourcesOf } from './resources.ts'
import { type Outcome, p99Of, Traffic } from './traffic.ts'

const p99MsMax = 250

/** The workers keep up if the last job is done this soon after the last request. */
const jobsLagMsMax = 1000

/** Figures by their names, each of which ends with a comma and its unit. */
export type Figures = Record<string, number>

interface Step {
  readonly figures: Figures
  /** Why the rate is too high. */
  readonly problems: readonly string[]
}

export async function measureCapacity(group: Group, settings: Settings): Promise<Figures> {
  const { measureMs, rate } = settings
  const traffic = new Traffic(group)
  // Node compiles the code in this closed loop, whose rate is also where the search begins.
  const { perSecond } = await closedLoop({
    inFlight: 48,
    warmUpMs: 2 * measureMs,
    measureMs,
    operation: () => traffic.send(),
  })
  await traffic.waitForJobs()
  await group.askAll('takeFailures')
  if (rate !== undefined) return (await runStep(group, traffic, rate, measureMs)).figures
  const passed = new Map<number, Figures>()
  const highest = await findHighestRate(Math.max(1, 0.8 * perSecond), async (tried) => {
    const { figures, problems } = await runStep(group, traffic, tried, measureMs)
    if (problems.length === 0) passed.set(tried, figures)
    return problems.length === 0
  })
  return { 'highest rate, requests/s': highest, ...passed.get(highest) }
}

/** Offers one rate for a time, and prints the result. */
async function runStep(group: Group, traffic: Traffic, rate: number, ms: number): Promise<Step> {
  const outcomes: Outcome[] = []
  const problems: string[] = []
  const before = await resourcesOf(descendantsOf(process.pid))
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
  const after = await resourcesOf(descendantsOf(process.pid))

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
  console.log(`  ${figure(rate)}/s: p99 ms of ${latencies.join(', ')}; ${costs}: ${verdict}`)
  return { figures, problems }
}
