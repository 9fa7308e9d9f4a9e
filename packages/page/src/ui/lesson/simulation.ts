/** The simulated cluster, which produces the recording, and what the user does to it. */
import { batch, computed, type ReadonlySignal, type Signal, signal } from '@preact/signals'
import type { Action, Plan } from '../../engine/session.ts'
import type { Problem, Progress, Request } from '../../engine/worker.ts'
import { type Mistake, mistakes } from '../../lessons/mistakes.ts'
import { firstSituation, type Situation, situations } from '../../lessons/situations.ts'
import * as player from './player.ts'

/** What the page shows: a situation or a mistake, and the actions of the user. */
export interface Run {
  readonly situation: string
  readonly seed: number
  /** False to run the script of a deliberate bug with the correct code. */
  readonly isMistaken: boolean
  /** The bounds of the election timeouts, such as `150-300`; null for those of the script. */
  readonly timeouts: string | null
  readonly actions: readonly Action[]
}

/** A run that the user has abandoned by acting in the past, kept so that it can be restored. */
interface AbandonedRun {
  readonly run: Run
  readonly time: number
}

export const firstSeed = 42

/** The latest time that a URL may ask for. Simulating more would take too long. */
export const linkTimeMaxMs = 600_000

export const run: Signal<Run> = signal({
  situation: firstSituation.id,
  seed: firstSeed,
  isMistaken: true,
  timeouts: null,
  actions: [],
})
export const abandonedRun: Signal<AbandonedRun | null> = signal(null)
/** Why a link or an action was not understood; null if there was no problem. */
export const problem: Signal<string | null> = signal(null)

/** The scenarios of the tests, once they are loaded. */
export const scenarios: Signal<readonly Situation[]> = signal([])

export async function loadScenarios(): Promise<void> {
  if (scenarios.value.length === 0) scenarios.value = (await import('virtual:scenarios')).scenarios
}

function situationNamed(wanted: string): Situation | null {
  return [...situations, ...scenarios.value].find(({ id }) => id === wanted) ?? null
}

/** Whether there is a situation or a mistake with this id. */
export function isKnownSituation(wanted: string): boolean {
  return situationNamed(wanted) !== null || mistakes.some(({ id }) => id === wanted)
}

export const situation: ReadonlySignal<Situation | null> = computed(() => {
  return situationNamed(run.value.situation)
})
export const mistake: ReadonlySignal<Mistake | null> = computed(
  () => mistakes.find(({ id }) => id === run.value.situation) ?? null,
)

/** The index of the current step of the first lesson; null outside that lesson. */
export const step: ReadonlySignal<number | null> = computed(() => {
  return player.isReal.value ? null : (situation.value?.step ?? null)
})
/** The time at which the lesson's current step begins; null until the worker has sent its run. */
export const stepStart: Signal<number | null> = signal(null)

const worker = new Worker(new URL('../../engine/worker.ts', import.meta.url), { type: 'module' })
/** The time to jump to once the worker has sent the requested run. */
let pendingStartTime: number | null = null
/** The number of `open` requests that the worker has not answered yet. */
let pendingOpens = 0

function send(request: Request): void {
  worker.postMessage(request)
}

worker.onmessage = ({ data }: MessageEvent<Progress | Problem>): void => {
  if (data.to === 'open') pendingOpens -= 1
  // Ignore responses for a run that has been replaced since.
  if (pendingOpens > 0 || player.isReal.value) return
  if (data.to !== 'extend') player.isAwaitingAction.value = false
  if ('problem' in data) {
    if (data.to === 'open') openSituation(firstSituation.id)
    problem.value = data.problem
    return
  }
  batch(() => {
    player.isOver.value = data.isOver
    player.record(data.from, data.moments, data.flights)
    if (data.to === 'open') onRunOpened(data.scriptEnd)
    if (data.to === 'act') {
      run.value = { ...run.value, actions: data.plan.actions }
      player.stopAt.value = Number.POSITIVE_INFINITY
      player.goTo(data.moments.at(-1)?.time ?? player.time.value)
    }
  })
}

function onRunOpened(scriptEnd: number): void {
  // Each step of the lesson is the last chapter of its script. Playback waits at that chapter.
  const all = player.moments.value
  const chapter = all.findLastIndex(({ news }) => news[0]?.weight === 'chapter')
  stepStart.value = step.value === null ? null : (all[chapter - 1]?.time ?? 0)
  const at = pendingStartTime ?? timeAfterLastAction(scriptEnd) ?? stepStart.value
  player.stopAt.value = scriptEnd > 0 ? scriptEnd : Number.POSITIVE_INFINITY
  player.goTo(at ?? 0)
  player.selected.value = null
  if (at === null && !prefersReducedMotion()) player.play()
}

/**
 * Returns the time at which the lesson resumes after a reload: just after the reader's last action,
 * but not before the script ends. Null if there is no action, or outside the lesson.
 */
function timeAfterLastAction(scriptEnd: number): number | null {
  const last = run.value.actions.findLast(({ time }) => time >= 0 && time <= linkTimeMaxMs)
  return step.value === null || last === undefined ? null : Math.max(last.time, scriptEnd) + 0.002
}

/** Whether the viewer has asked for reduced motion. */
export function prefersReducedMotion(): boolean {
  return matchMedia('(prefers-reduced-motion: reduce)').matches
}

const source: player.Source = {
  isReal: false,
  extend: (until) => send({ kind: 'extend', until }),
  act,
  leave: () => {},
}

/** Shows a run from its beginning, or at a time. */
export function open(next: Run, at: number | null = null): void {
  abandonedRun.value = null
  problem.value = null
  player.pause()
  player.setSource(source)
  stepStart.value = null
  run.value = next
  pendingStartTime = at
  pendingOpens += 1
  player.flights.clear()
  send({ kind: 'open', plan: planOf(next), until: at ?? timeAfterLastAction(0) ?? 0 })
}

export function openSituation(id: string): void {
  open({ situation: id, seed: firstSeed, isMistaken: true, timeouts: null, actions: [] })
}

/** Restarts the run with another seed or other election timeouts. */
export function restartWith(change: Partial<Pick<Run, 'seed' | 'timeouts'>>): void {
  open({ ...run.value, actions: [], ...change })
}

function planOf({ situation: id, seed, isMistaken, timeouts, actions }: Run): Plan {
  const wrong = mistakes.find((one) => one.id === id)
  const script = withTimeouts((wrong ?? situationNamed(id) ?? firstSituation).script, timeouts)
  return { script, seed, mistake: wrong !== undefined && isMistaken ? wrong.id : null, actions }
}

/** Replaces the election timeouts of a script. Heartbeats remain more frequent. */
function withTimeouts(script: string, timeouts: string | null): string {
  const [, min, max] = /^(\d+)-(\d+)$/.exec(timeouts ?? '') ?? []
  if (min === undefined) return script
  const heartbeat = Math.min(50, Math.ceil(Number(min) / 3))
  const options = `electionTimeoutMinMs=${min} electionTimeoutMaxMs=${max}`
  return script
    .replace(/^options election.*\n/m, '')
    .replace(/\n/, `\noptions ${options} heartbeatIntervalMs=${heartbeat}\n`)
}

/** In longer runs, a live action is delayed to the end of the recording, to avoid a replay. */
const replayedEventsMax = 5000

function act(text: string): void {
  const { time, end, index, moments, speed, isOver } = player
  if (isOver.value && index.value >= moments.value.length - 1) return
  // The view counts as live if it is at most one real second behind the end of the recording.
  const isLive = end.value - time.value < 1000 * speed.value && !isScripted()
  // Never delay `drop #n`: later, n would refer to another of the messages in flight.
  const canWait = isLive && index.value > replayedEventsMax && !text.includes(' #')
  const at = canWait ? end.value : time.value
  if (!isLive && wouldDiscardHeadline(at)) abandonedRun.value = { run: run.value, time: at }
  player.isAwaitingAction.value = true
  send({ kind: 'act', action: { time: Math.round(at * 1000) / 1000, text } })
}

function isScripted(): boolean {
  return Number.isFinite(player.stopAt.value) && player.time.value < player.stopAt.value
}

/** Whether an action at this time would discard an event that has a headline in the story. */
function wouldDiscardHeadline(at: number): boolean {
  const next = player.indexAt(at) + 1
  return player.moments.value.slice(next).some(({ news }) => {
    return news.some(({ weight }) => weight === 'headline')
  })
}

export function restoreAbandonedRun(): void {
  const left = abandonedRun.value
  if (left !== null) open(left.run, left.time)
}

/** Restarts the run with the deliberate bug, or with the correct rule. */
export function restartWithMistake(isMistaken: boolean): void {
  open({ ...run.value, isMistaken, actions: [] })
}
