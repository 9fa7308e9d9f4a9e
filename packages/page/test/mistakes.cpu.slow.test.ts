/**
 * Each mistake of "Break a rule" breaks a guarantee in its script, and Raft as it is does not. The
 * stories of all situations and mistakes are true, also after a user's actions.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Random } from 'kontiki/internal/base/random.js'
import { build, defaultServerConditions } from 'vite'
import { afterAll, expect, test } from 'vitest'
import type { branchOff as BranchOff } from '../src/engine/branch.ts'
import type { openRun as OpenRun } from '../src/engine/comparison.ts'
import type { RecordedRun } from '../src/engine/recorded-run.ts'
import { bareId, chapterOf, isLeading, type Moment } from '../src/engine/recording.ts'
import { mistakes, scriptOf } from '../src/lessons/mistakes.ts'
import { plainRun, planOf, type Run } from '../src/lessons/plan.ts'
import { situations } from '../src/lessons/situations.ts'
import { fromRepository } from '../vite/repository.ts'
import { falseSentences } from './sentences.ts'

const folder = mkdtempSync(join(tmpdir(), 'kontiki-page-'))
afterAll(() => rmSync(folder, { recursive: true }))

interface Engine {
  readonly openRun: typeof OpenRun
  readonly branchOff: typeof BranchOff
}

/** Builds the engine with the mistakes in its code, as the page does. */
async function buildEngine(): Promise<Engine> {
  const names = ['comparison', 'branch']
  await build({
    configFile: false,
    logLevel: 'error',
    plugins: [fromRepository()],
    ssr: {
      resolve: { conditions: ['kontiki-source', ...defaultServerConditions] },
      noExternal: true,
    },
    build: {
      ssr: true,
      outDir: folder,
      minify: false,
      rollupOptions: {
        input: names.map((name) => join(import.meta.dirname, `../src/engine/${name}.ts`)),
        output: { entryFileNames: '[name].mjs', chunkFileNames: '[name].mjs' },
      },
    },
  })
  const load = (name: string) => import(pathToFileURL(join(folder, `${name}.mjs`)).href)
  return Object.assign({}, ...(await Promise.all(names.map(load))))
}

const { openRun, branchOff } = await buildEngine()

function play(run: Run, until = 0): ReturnType<Engine['openRun']> {
  const session = openRun(planOf(run, situations))
  session.runWhile(() => session.scriptEnd === null)
  session.runTo(until)
  return session
}

const broken = new Map([
  ['vote-not-saved', 'Election Safety'],
  ['vote-before-save', 'Election Safety'],
  ['vote-for-anybody', 'Election Safety'],
  ['majority-of-even-cluster', 'Election Safety'],
  ['vote-without-log-check', 'Leader Completeness'],
  ['vote-by-index-only', 'Leader Completeness'],
  ['commit-by-counting-old-terms', 'Leader Completeness'],
  ['consistency-check-ignores-term', 'Log Matching'],
  ['no-truncation', 'State Machine Safety'],
  ['truncation-on-duplicate', 'Leader Completeness'],
  ['acknowledged-before-sync', 'Leader Completeness'],
  ['identical-timeouts', 'Progress'],
])

test.for(mistakes)('$id breaks a guarantee, and the right rule does not', (mistake) => {
  const wrong = play(plainRun(mistake.id), 3000)
  const { breach } = wrong.last
  expect(breach?.guarantee, breach?.text).toBe(broken.get(mistake.id))
  const right = play({ ...plainRun(mistake.id), isMistaken: false }, 3000)
  expect(right.last.breach).toBe(null)
  expect([...wrong.failedExpectations, ...right.failedExpectations]).toEqual([])
  const commandsOf = (isMistaken: boolean): string[] =>
    scriptOf(mistake, isMistaken)
      .split(/\n|; /)
      .filter((command) => !/^(#|expect )/.test(command))
  expect(commandsOf(false)).toEqual(commandsOf(true))
})

/** Every situation, and every mistake with the broken and with the right rule. */
const runs = [
  ...situations.map(({ id }) => plainRun(id)),
  ...mistakes.flatMap(({ id }) => [plainRun(id), { ...plainRun(id), isMistaken: false }]),
]

test('every heading that describes events has an expectation in its chapter', () => {
  // The results of the first lesson have a test of their own, and L5 only asks a question.
  const unchecked = runs
    .filter(({ situation }) => !/^(lesson-\d|L5)$/.test(situation))
    .flatMap((run) => planOf(run, situations).script.split(/^# /m).slice(1))
    .filter((chapter) => !/\bexpect /.test(chapter))
  expect(unchecked).toEqual([])
})

/** Returns the commands of one of the page's buttons. */
function randomAction({ servers }: Moment, random: Random): string {
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random.between(0, all.length))] as T
  const server = pick(servers)
  const [id, other] = [bareId(server.id), bareId(pick(servers.filter((s) => s !== server)).id)]
  const leader = bareId((servers.find(isLeading) ?? server).id)
  const isPair = server.id !== id
  if (server.status === 'stopped') return pick([`restart ${id}`, ...(isPair ? [] : [`wipe ${id}`])])
  if (server.status === 'paused') return `resume ${id}`
  const common = [`crash ${id}`, `timeout ${id}`, `propose ${leader} "y"`, 'heal']
  const links = id === other ? [] : [`cut ${id}↔${other}`]
  const ofRaft = [`suspend ${id}`, `transfer ${id} at ${leader}`, `crash ${id}; wipe ${id}`]
  return pick([...common, ...links, ...(isPair ? [] : ofRaft)])
}

/** The times of the events of each chapter that has a heading. */
function chaptersOf({ moments }: RecordedRun): Map<string, number[]> {
  const headings = moments.flatMap((moment) => chapterOf(moment) ?? [])
  const timesOf = (heading: string): number[] =>
    moments.filter(({ chapter }) => chapter === heading).map(({ time }) => time)
  return new Map(headings.map((heading) => [heading, timesOf(heading)]))
}

test.for(runs)('the story of $situation is true, mistaken: $isMistaken', (run) => {
  const plain = play(run, 100)
  expect(falseSentences(plain.moments)).toEqual([])
  const scripted = chaptersOf(plain)
  const headings = plain.plan.script.match(/(?<=^# ).*/gm) ?? []
  expect([...scripted.keys()]).toEqual([...headings])
  const random = new Random(`${run.situation}/${run.isMistaken}`)
  for (let attempt = 0; attempt < 2; attempt++) {
    let session: RecordedRun = play(run, 100)
    for (let i = 0; i < 5; i++) {
      // The first action is at any time. Most later ones are near the end of the recording.
      const earliest = i === 0 || i === 3 ? 0 : Math.max(0, session.last.time - 200)
      const time = Math.floor(random.between(earliest, session.last.time))
      const shown = session.moments.findLast((moment) => moment.time <= time) as Moment
      if (shown.breach !== null) continue
      session = branchOff(session, { time, text: randomAction(shown, random) }).run
      expect(session.last.time).toBeCloseTo(time, 1)
      session.runTo(time + 350)
      const link = JSON.stringify(session.plan.actions)
      expect(falseSentences(session.moments), link).toEqual([])
      for (const [heading, times] of chaptersOf(session)) {
        expect(times, `${heading} ${link}`).toEqual(scripted.get(heading))
      }
      const isSafe = session.plan.mistake === null && !link.includes('wipe')
      if (isSafe) expect(session.last.breach, link).toBe(null)
    }
    const again = openRun(session.plan)
    again.runWhile(() => again.moments.length < session.moments.length)
    expect(again.moments.map(({ news }) => news)).toEqual(session.moments.map(({ news }) => news))
  }
})

test.for(mistakes)('$id: a minority that cannot elect a leader breaks no guarantee', ({ id }) => {
  const isolated = id === 'commit-by-counting-old-terms' ? '1 | 2 | 3 | 4 | 5' : '1 | 2 | 3'
  const stopped = id === 'commit-by-counting-old-terms' ? '; crash 4' : ''
  for (const text of [`crash 1; crash 2; crash 3; restart 3${stopped}`, `partition ${isolated}`]) {
    if (id === 'majority-of-even-cluster' && text.startsWith('crash')) continue
    const { last } = play({ ...plainRun(id), actions: [{ time: 0, text }] }, 4000)
    expect(last.breach, text).toBe(null)
    expect(Math.max(...last.servers.map(({ currentTerm }) => currentTerm))).toBeGreaterThan(10)
  }
})

test('equal timeouts also prevent a leader among the two servers that remain', () => {
  const actions = [{ time: 0, text: 'crash 1' }]
  const { breach } = play({ ...plainRun('identical-timeouts'), actions }, 4000).last
  expect(breach).toMatchObject({ guarantee: 'Progress', servers: ['2', '3'] })
})

test('the reasons in a broken run do not claim that the rule was kept', () => {
  const reasonsOf = (id: string): string =>
    play(plainRun(id))
      .moments.flatMap(({ news }) => news.map(({ text, why }) => `${text} ${why}`))
      .join('\n')
  expect(reasonsOf('vote-for-anybody')).toContain('for s2 in term 1. s3 had voted for s1')
  expect(reasonsOf('majority-of-even-cluster')).not.toContain('any other majority')
  expect(reasonsOf('acknowledged-before-sync')).not.toContain('have it on disk')
  expect(reasonsOf('truncation-on-duplicate')).toContain('although there is no conflict')
})
