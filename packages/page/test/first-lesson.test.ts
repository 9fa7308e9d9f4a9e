/** The steps of the first lesson end as their texts describe, and a single message can be lost. */
import { expect, test } from 'vitest'
import { openRun } from '../src/engine/comparison.ts'
import type { RecordedRun } from '../src/engine/recorded-run.ts'
import { dropCommandFor, type Flight, type ServerView } from '../src/engine/recording.ts'
import { firstLesson, steps } from '../src/lessons/first-lesson.ts'
import * as player from '../src/ui/lesson/player.ts'

declare global {
  function requestAnimationFrame(callback: (at: number) => void): number
}

/** An entry in brackets is not committed, and a dot is a no-op. */
function describe({ status, role, currentTerm, log, commitIndex }: ServerView): string {
  const entries = log.map(({ index, term, text }) => {
    const entry = `${text || '.'}@${term}`
    return index <= commitIndex ? entry : `(${entry})`
  })
  return [status === 'running' ? role : status, currentTerm, ...entries].join(' ')
}

const [first, second, third] = ['.@1 x=1@1', '.@1 x=1@1 .@2', '.@1 x=1@1 .@2 .@3 x=4@3']

/** The servers and the number of messages in flight that each result describes. */
const ends = [
  ['follower 0', 'follower 0', 'follower 0', 0],
  ['candidate 1', 'follower 0', 'follower 0', 2],
  ['leader 1 (.@1)', 'follower 1', 'follower 1', 2],
  ['leader 1 (.@1)', 'follower 1 (.@1)', 'follower 1 (.@1)', 2],
  [`leader 1 ${first}`, `follower 1 ${first}`, `follower 1 ${first}`, 0],
  ['stopped 1 (.@1) (x=1@1) (x=2@1)', `leader 2 ${second}`, `follower 2 ${second}`, 0],
  [`follower 2 ${second}`, `leader 2 ${second}`, `follower 2 ${second}`, 0],
  [`follower 3 ${third}`, `leader 2 ${second} (x=3@2)`, `leader 3 ${third}`, 0],
  [`follower 3 ${third}`, `follower 3 ${third}`, `leader 3 ${third}`, 0],
]

test.for(firstLesson)('$id ends as its result describes', ({ script, step = 0 }) => {
  const run = openRun({ script, seed: 42, mistake: null, actions: [] })
  run.runWhile(() => run.scriptEnd === null)
  const moments = run.moments.filter(({ time }) => time <= (run.scriptEnd ?? 0))
  const { servers = [], inFlight = [] } = moments.at(-1) ?? {}
  expect([...servers.map(describe), inFlight.length]).toEqual(ends[step])
  // The page begins the step at the last chapter.
  const chapter = moments.findLast(({ news }) => news[0]?.weight === 'chapter')
  expect(chapter?.news[0]?.text).toBe(steps[step]?.title)
})

test('a server becomes a candidate only when its timer has visibly run out', () => {
  const script = firstLesson.at(-1)?.script ?? ''
  const run = openRun({ script, seed: 42, mistake: null, actions: [] })
  run.runWhile(() => run.scriptEnd === null)
  const leftMs = run.moments.flatMap(({ time, servers }, at) => {
    return servers.flatMap(({ role }, i) => {
      const before = run.moments[at - 1]?.servers[i]
      if (role !== 'candidate' || before?.role !== 'follower' || before.timer === null) return []
      const { timer } = before
      return Math.round(Math.abs(timer.left - (timer.isRunning ? time - timer.at : 0)))
    })
  })
  expect(leftMs).toEqual([0, 0, 0])
})

test('the step that explains the dashed outline begins with one, and ends without', () => {
  const step = steps.findIndex(({ text }) => text.includes('dashed'))
  const inMemory = [step - 1, step].map((one) => {
    const run = openRun({
      script: firstLesson[one]?.script ?? '',
      seed: 42,
      mistake: null,
      actions: [],
    })
    run.runWhile(() => run.scriptEnd === null)
    const { servers = [] } = run.moments.findLast(({ time }) => time <= (run.scriptEnd ?? 0)) ?? {}
    return servers.filter(({ log, durableIndex }) => log.length > durableIndex).length
  })
  expect(inMemory).toEqual([1, 0])
})

test('each term is explained where it is first used', () => {
  const all = steps.map(({ text, action, result }) => `${text} ${action} ${result}`).join(' ')
  const terms = [...all.matchAll(/\*(.+?)\*/g)]
  expect(terms.length).toBeGreaterThan(10)
  for (const { 1: term = '', index } of terms) {
    const stem = term.replace(/(s|ted|ion)$/, '')
    expect(all.slice(0, index), term).not.toMatch(new RegExp(`\\b${stem}`, 'i'))
  }
})

test.for(['raft', 'alpo raft'])('exactly the chosen message is dropped: %s', (protocols) => {
  const script = `protocol ${protocols}\nservers 1 2 3\ntimeout 1; timeout 1; timeout 1; deliver`
  const open = (): [RecordedRun, Flight[]] => {
    const run = openRun({ script, seed: 42, mistake: null, actions: [] })
    run.runWhile(() => run.last.inFlight.length < 2 * run.last.servers.length)
    const flights = run.takeFlights()
    return [run, run.last.inFlight.flatMap((id) => flights.find((one) => one.id === id) ?? [])]
  }
  for (let i = 0; i < 6; i++) {
    const [run, inFlight] = open()
    const chosen = inFlight[i] as Flight
    run.act({ time: run.last.time, text: dropCommandFor(chosen, inFlight) })
    const others = inFlight.filter((one) => one !== chosen).map(({ id }) => id)
    expect(run.last.inFlight).toEqual(others)
    // A link repeats the run.
    const again = openRun(run.plan)
    again.runWhile(() => again.moments.length < run.moments.length)
    expect(again.last).toEqual(run.last)
  }
})

test('a double click drops one message, although the next one then has its number', () => {
  const script = 'servers 1 2 3\ntimeout 1; timeout 1'
  const run = openRun({ script, seed: 42, mistake: null, actions: [] })
  run.runWhile(() => run.last.inFlight.length < 4)
  const commands: string[] = []
  const act = (text: string): void => {
    commands.push(text)
    player.isAwaitingAction.value = true
  }
  player.setSource({ isReal: false, act, extend() {}, leave() {} })
  player.clear()
  player.record(0, run.moments, run.takeFlights())
  player.goTo(run.last.time)
  for (const _ of [1, 2]) player.drop(run.last.inFlight[0] as number)
  expect(commands).toEqual(['drop 1→2 #1'])
})
