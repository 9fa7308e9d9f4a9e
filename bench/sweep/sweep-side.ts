/** The process that runs one group on one system: at a tenth of its size, and then in full. */
import { answerParent } from '../load/group.mjs'
import type { SweepGroup } from './sweep-group.ts'
import { groups } from './sweep-groups.ts'
import { type Times, Trial, type TrialSettings } from './trial.ts'

export interface SideRequest extends TrialSettings {
  readonly group: string
  readonly size: number
  readonly smallSize: number
}

export interface SideTimes {
  readonly small: Times
  readonly full: Times
  readonly problems: readonly string[]
}

async function measure(request: SideRequest): Promise<SideTimes> {
  const group = groups.find(({ name }) => name === request.group) as SweepGroup
  const problems: string[] = []
  const timesAt = async (n: number): Promise<Times> => {
    const trial = new Trial(request)
    await trial.run(() => group.measure(trial, n))
    problems.push(...trial.problems.map((problem) => `n = ${n}: ${problem}`))
    return trial.times
  }
  const small = request.smallSize < request.size ? await timesAt(request.smallSize) : {}
  return { small, full: await timesAt(request.size), problems }
}

answerParent({ start: () => {}, measure })
