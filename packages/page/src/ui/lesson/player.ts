/**
 * The player: the position in a recording, with play, step and jump. A `Source` supplies the
 * recording, and extends it during playback.
 */
import { batch, computed, type ReadonlySignal, type Signal, signal } from '@preact/signals'
import { dropCommandFor, type Flight, type Moment } from '../../engine/recording.ts'

/** The producer of a recording: a simulation or a real cluster. It adds moments with `record`. */
export interface Source {
  /** Whether the servers are real. Their recording grows by itself, in real time. */
  readonly isReal: boolean
  /** Continues the recording to this time. */
  extend(until: number): void
  /** Carries out commands of a scenario now, such as `crash 1`. Real servers may reject them. */
  act(text: string, onRejected?: () => void): void
  /** Called when another source replaces this one. */
  leave(): void
}

const emptyMoment: Moment = {
  time: 0,
  what: '',
  servers: [],
  arrived: null,
  inFlight: [],
  cut: [],
  news: [],
  breach: null,
}

/** Playback speeds, as the ratio of cluster time to real time. */
export const speeds: readonly (readonly [name: string, factor: number])[] = [
  ['1/200', 1 / 200],
  ['1/100', 1 / 100],
  ['1/50', 1 / 50],
  ['1/20', 1 / 20],
  ['1/5', 1 / 5],
  ['1', 1],
  ['10', 10],
]

/** How much faster time passes while no message is in flight. */
const idleSpeedFactor = 6

/** How far the recording is computed ahead of playback, in real time. */
const lookaheadMs = 400

/** How far the live view may lag behind real servers, whose events arrive in batches. */
const liveLagMaxMs = 200

/** How long a message of real servers is shown in the live view. Its real transit is shorter. */
export const liveMessageMs = 250

export const moments: Signal<readonly Moment[]> = signal([emptyMoment])
/** All messages by id. This is no signal, because it changes only when `moments` does. */
export const flights: Map<number, Flight> = new Map()
export const index: Signal<number> = signal(0)
export const time: Signal<number> = signal(0)
export const isPlaying: Signal<boolean> = signal(false)
/** The id of the selected server. */
export const selected: Signal<string | null> = signal(null)
export const speed: Signal<number> = signal(1 / 50)
/** The time at which playback stops, because the script ends there. */
export const stopAt: Signal<number> = signal(0)
export const isOver: Signal<boolean> = signal(false)
/** True while the source opens a run, or carries out an action. Playback waits for that. */
export const isAwaitingAction: Signal<boolean> = signal(false)
/** Whether the page is in the live view of real servers. */
export const isLiveView: Signal<boolean> = signal(false)

export const moment: ReadonlySignal<Moment> = computed(() => {
  return moments.value[Math.min(index.value, moments.value.length - 1)] as Moment
})
export const end: ReadonlySignal<number> = computed(() => (moments.value.at(-1) as Moment).time)

/** Whether an action is possible at the time shown. It is not at the end of a finished run. */
export const canAct: ReadonlySignal<boolean> = computed(() => {
  return !isOver.value || index.value < moments.value.length - 1
})

/** The messages to draw. */
export const shownFlights: ReadonlySignal<readonly number[]> = computed(() => {
  if (!isLiveView.value) return moment.value.inFlight
  // Draw nothing if no server runs: time stands still, so the last messages would stay frozen.
  if (moment.value.servers.every(({ status }) => status !== 'running')) return []
  const shown = new Set<number>()
  const last = moment.value.time
  for (let at = index.value; at >= 0; at--) {
    const { time, inFlight } = moments.value[at] ?? emptyMoment
    if (time < last - liveMessageMs) break
    for (const id of inFlight) shown.add(id)
  }
  return [...shown].sort((one, other) => one - other)
})

const source: Signal<Source | null> = signal(null)
export const isReal: ReadonlySignal<boolean> = computed(() => source.value?.isReal === true)
let isExtending = false

/** Changes the source. The recording of the previous source is discarded. */
export function setSource(next: Source): void {
  const before = source.peek()
  if (before === next) return
  before?.leave()
  batch(() => {
    source.value = next
    clear()
  })
}

/** Begins an empty recording. */
export function clear(): void {
  flights.clear()
  batch(() => {
    moments.value = [emptyMoment]
    stopAt.value = Number.POSITIVE_INFINITY
    isOver.value = false
    isAwaitingAction.value = false
    selected.value = null
    goTo(0)
  })
}

export function act(text: string, onRejected?: () => void): void {
  source.value?.act(text, onRejected)
}

/** The messages that are in flight at the time shown. */
export function inFlight(): Flight[] {
  return moment.value.inFlight.flatMap((id) => flights.get(id) ?? [])
}

/** Drops a simulated message, if it is still in flight. */
export function drop(id: number): void {
  const flight = inFlight().find((one) => one.id === id)
  if (flight !== undefined && !isAwaitingAction.value) act(dropCommandFor(flight, inFlight()))
}

/** Replaces the moments from the index `from` on, and updates the changed messages. */
export function record(from: number, added: readonly Moment[], changed: readonly Flight[]): void {
  isExtending = false
  for (const flight of changed) flights.set(flight.id, flight)
  if (added.length === 0) return
  moments.value = [...moments.value.slice(0, from), ...added]
}

/** Returns the index of the last moment at or before a time. */
export function indexAt(at: number): number {
  const all = moments.value
  let [low, high] = [0, all.length]
  while (high - low > 1) {
    const middle = (low + high) >> 1
    if ((all[middle] as Moment).time <= at) low = middle
    else high = middle
  }
  return low
}

export function goTo(at: number): void {
  const wanted = Math.max(0, Math.min(at, end.value))
  batch(() => {
    time.value = wanted
    index.value = indexAt(wanted)
  })
}

/** Moves forward by this number of events, or back if it is negative. */
export function step(events: number): void {
  pause()
  const wanted = Math.max(0, index.value + events)
  if (wanted >= moments.value.length) {
    requestExtension(end.value + 50)
    return
  }
  batch(() => {
    index.value = wanted
    time.value = (moments.value[wanted] as Moment).time
  })
  if (wanted >= moments.value.length - 2) requestExtension(end.value + 50)
}

/** Goes to the next or previous event that has a headline in the story. */
export function skipToHeadline(direction: 1 | -1): void {
  pause()
  const all = moments.value
  for (let i = index.value + direction; i >= 0 && i < all.length; i += direction) {
    const isNotable = all[i]?.news.some(({ weight }) => weight === 'headline')
    if (isNotable === true || i === 0) {
      goTo((all[i] as Moment).time)
      return
    }
  }
}

export function play(): void {
  if (isPlaying.value) return
  // At the end of a finished run, start again from the beginning.
  if (!canAct.value) goTo(0)
  isPlaying.value = true
  let before = performance.now()
  const frame = (at: number): void => {
    if (!isPlaying.value) return
    // Limit the step, so that playback does not jump after the browser has paused a hidden tab.
    if (!isAwaitingAction.value) advance(Math.min(100, Math.max(0, at - before)))
    before = at
    requestAnimationFrame(frame)
  }
  requestAnimationFrame(frame)
}

export function pause(): void {
  batch(() => {
    isPlaying.value = false
    isLiveView.value = false
  })
}

/** Switches to the live view of the real servers. */
export function showLiveView(): void {
  isLiveView.value = true
  goTo(end.value)
  play()
}

function advance(passedMs: number): void {
  if (isLiveView.value) {
    goTo(Math.max(time.value + passedMs, end.value - liveLagMaxMs))
    return
  }
  const next = moments.value[index.value + 1]
  const isQuiet = moment.value.inFlight.length === 0 && next !== undefined
  const plain = time.value + passedMs * speed.value
  const wanted = isQuiet
    ? Math.max(plain, Math.min(time.value + passedMs * speed.value * idleSpeedFactor, next.time))
    : plain
  if (time.value < stopAt.value && wanted >= stopAt.value) {
    goTo(stopAt.value)
    isPlaying.value = false
    return
  }
  if (isOver.value && wanted >= end.value) isPlaying.value = false
  goTo(wanted)
  const ahead = lookaheadMs * speed.value
  if (wanted + ahead > end.value) requestExtension(wanted + 2 * ahead)
}

function requestExtension(until: number): void {
  if (isExtending || isOver.value) return
  isExtending = true
  source.value?.extend(until)
}
