/** The figures of the benchmark `subscribers`, their titles, and the bounds that they must keep. */

export const loadTitles = {
  subscribeSeconds: 'time to subscribe all, s',
  serverBytes: 'memory of a subscription, servers, bytes',
  clientBytes: 'memory of a subscription, client, bytes',
  medianMs: 'delay of a message, median ms',
  p99Ms: 'delay of a message, 99th percentile ms',
  messageUs: 'CPU time of a message, us',
  messageNoiseUs: '  its noise, +/- us',
  messageServersUs: '  of which in the servers, us',
  churnUs: 'CPU time to end one subscription and begin one, us',
  churnNoiseUs: '  its noise, +/- us',
  idlePercent: 'CPU time without load, % of a core',
  serverPauseMs: 'longest pause of a server, ms',
  serverPauseCpuMs: '  most CPU time in a pause, ms',
  clientPauseMs: 'longest pause of a client, ms',
  clientPauseCpuMs: '  most CPU time in a pause, ms',
} as const

export const killTitles = {
  watches: 'watches on the killed member',
  messages: 'messages published',
  missed: 'messages missed',
  longestDelayMs: 'longest delay of a message, ms',
  terms: 'elections (new terms)',
  locks: 'locks taken',
  lockFailures: '  failures',
  lockWaitMs: '  longest wait, ms',
  jobs: 'jobs added and awaited',
  jobFailures: '  failures',
  jobWaitMs: '  longest wait, ms',
  serverPauseMs: 'longest pause of a member, ms',
  serverPauseCpuMs: '  most CPU time in a pause, ms',
  clientPauseMs: 'longest pause of a client, ms',
  clientPauseCpuMs: '  most CPU time in a pause, ms',
} as const

export const levelTitles = {
  ended: 'ended subscriptions',
  watches: 'watches on the members',
  serverMiB: 'memory of the three members, MiB',
  clientMiB: 'memory of the clients, MiB',
} as const

export type LoadFigures = Record<keyof typeof loadTitles, number>
export type KillFigures = Record<keyof typeof killTitles, number>
export type LevelFigures = Record<keyof typeof levelTitles, number>

/** Ten times the subscriptions may cost twelve times the memory. */
const memoryRatioMax = 1.2

/** A lock or a job has stalled if it takes longer than the default timeout of a call. */
const waitMsMax = 5000

/** Compiled code and grown tables remain. For a million subscriptions, this is 5 bytes each. */
const remainingMiBMax = 5

/** The noise comes from this many samples. */
export const sampleCount = 5

/** The quantile of Student's t for a confidence of 95 %, with four degrees of freedom. */
const studentT = 2.776

/** Returns the mean of {@link sampleCount} samples, and half of its confidence interval. */
export function meanWithNoise(samples: readonly number[]): { mean: number; noise: number } {
  const { length } = samples
  const mean = samples.reduce((sum, sample) => sum + sample, 0) / length
  const variance = samples.reduce((sum, sample) => sum + (sample - mean) ** 2, 0) / (length - 1)
  return { mean, noise: studentT * Math.sqrt(variance / length) }
}

/** Compares the costs with few subscriptions and with many. */
export function* growthProblems(few: LoadFigures, many: LoadFigures): Generator<string> {
  for (const name of ['serverBytes', 'clientBytes'] as const) {
    if (many[name] <= memoryRatioMax * few[name]) continue
    yield `${loadTitles[name]}: grows from ${Math.round(few[name])} to ${Math.round(many[name])}`
  }
  if (many.messageUs - many.messageNoiseUs > few.messageUs + few.messageNoiseUs) {
    const change = `from ${Math.round(few.messageUs)} to ${Math.round(many.messageUs)}`
    yield `${loadTitles.messageUs}: grows ${change}, which is more than the noise`
  }
}

export function* killProblems(figures: KillFigures, wasLeader: boolean): Generator<string> {
  const neededTerms = wasLeader ? 1 : 0
  if (figures.watches === 0) yield 'the killed member served no subscriber'
  if (figures.terms > neededTerms) yield `${figures.terms} elections, instead of ${neededTerms}`
  if (figures.lockWaitMs > waitMsMax) yield `a lock took ${Math.round(figures.lockWaitMs)} ms`
  if (figures.jobWaitMs > waitMsMax) yield `a job took ${Math.round(figures.jobWaitMs)} ms`
}

export function* levelProblems(before: LevelFigures, after: LevelFigures): Generator<string> {
  if (after.watches !== before.watches) yield `${after.watches - before.watches} watches remain`
  for (const name of ['serverMiB', 'clientMiB'] as const) {
    const grownMiB = after[name] - before[name]
    if (grownMiB > remainingMiBMax) yield `${levelTitles[name]}: grows by ${grownMiB.toFixed(1)}`
  }
}
