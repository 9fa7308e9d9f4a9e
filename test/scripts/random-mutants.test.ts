/** The drawing and the judgement of random mutants, with checks whose results the test gives. */
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { listChecks } from '../../scripts/mutants/random/checks.ts'
import {
  draw,
  inChangedLines,
  isTarget,
  type Mutant,
  withUniqueNames,
} from '../../scripts/mutants/random/draw.ts'
import { Experiment } from '../../scripts/mutants/random/experiment.ts'
import { Journal } from '../../scripts/mutants/random/journal.ts'
import { Judge, type Run, type Step } from '../../scripts/mutants/random/judge.ts'
import type { Check } from '../../scripts/mutants/random/probes.ts'

function mutantAt(line: number, file = 'a.ts'): Mutant {
  const change = { start: 0, end: 1, replacement: '' }
  return { name: `${file}:${line}`, file, lines: [line, line], probes: [line, line], ...change }
}

describe('the sample', () => {
  const all = Array.from({ length: 200 }, (_, at) => mutantAt(at + 1))

  test('depends only on the seed, and a larger one begins with a smaller one', () => {
    expect(new Set(draw(all, 20, 1)).size).toBe(20)
    expect(draw(all.toReversed(), 50, 1).slice(0, 20)).toEqual(draw(all, 20, 1))
    expect(draw(all, 20, 2)).not.toEqual(draw(all, 20, 1))
    expect(draw(all, Infinity, 1)).toHaveLength(200)
  })

  test('can be limited to added and changed lines', () => {
    const hunks = ['@@ -3 +3 @@', '@@ -9,2 +8,0 @@', '@@ -20,0 +19,2 @@ class A {']
    const diff = ['--- a/a.ts', '+++ b/a.ts', ...hunks, '+++ b/b.ts', '@@ -7 +7 @@'].join('\n')
    const block: Mutant = { ...mutantAt(1, 'b.ts'), lines: [1, 9] }
    const names = inChangedLines([...all, block, mutantAt(3, 'b.ts')], diff).map(({ name }) => name)
    expect(names).toEqual(['a.ts:3', 'a.ts:19', 'a.ts:20', 'b.ts:1'])
  })

  test('has the code of guarantees, and no messages', () => {
    const files = [
      'raft/reads.ts',
      'raft/describe.ts',
      'store-api/connection/leases.ts',
      'settings/table.ts',
    ]
    const targets = files.filter((file) => isTarget(`packages/kontiki/src/${file}`))
    expect(targets).toEqual(['raft/reads.ts', 'store-api/connection/leases.ts'])
  })

  test.each([
    'kontiki/src/consensus/storage/errors.ts',
    'kontiki/src/store/connection/own-deletions.ts',
    'kontiki/src/store/tasks/schedule.ts',
    'kontiki/src/store/machine/transactions.ts',
    'server/src/etcd/services/key-values.ts',
    'sqlite/src/adapters/drizzle/transactions.ts',
    'sqlite/src/client/recorded-statement.ts',
    'sqlite/src/client/unawaited-statements.ts',
    'sqlite/src/engine/foreign-keys.ts',
    'sqlite/src/hrana/stream.ts',
    'sqlite/src/member/database-file.ts',
    'sqlite/src/member/turn-budget.ts',
    'sqlite/src/member/request-server.ts',
  ])('has %s', (file) => {
    expect(isTarget(`packages/${file}`)).toBe(true)
  })

  test('has a different name for each mutant', () => {
    const names = withUniqueNames([1, 2, 1].map((line) => mutantAt(line))).map(({ name }) => name)
    expect(names).toEqual(['a.ts:1', 'a.ts:2', 'a.ts:1 #2'])
  })
})

describe('the judge', () => {
  const [first, second] = [mutantAt(1), mutantAt(2)]
  const coverage = [
    { check: 7, ms: 1, probes: [1, 2] },
    { check: 'costly', ms: 30_000, probes: [1, 2] },
    { check: 'cheap', ms: 10, probes: [1, 2] },
    { check: 'unrelated', ms: 1, probes: [3] },
  ]

  type Behaviour = (mutant: Mutant | null, check: Check) => 'fails' | number

  /** `behaviour` returns the time of a check that passes. */
  function setUp(behaviour: Behaviour) {
    const folder = mkdtempSync(join(tmpdir(), 'kontiki-judge-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const journal = new Journal<Step>(join(folder, 'steps'))
    const runs: string[] = []
    const run: Run = async (mutant, checks, limitMs) => {
      let ms = 0
      for (const check of checks) {
        const result = behaviour(mutant, check)
        runs.push(`${mutant?.lines[0] ?? 'none'} ${check}`)
        if (result === 'fails') return { kind: 'failed', suspects: [check], ms }
        ms += result
      }
      return { kind: ms > limitMs ? 'timeout' : 'passed', ms }
    }
    const judge = async (...mutants: Mutant[]) => {
      const one = new Judge(coverage, journal, run)
      await one.judge(mutants, () => {})
      return mutants.map((mutant) => one.verdictOf(mutant).result)
    }
    return { judge, runs, journal }
  }

  test('runs the tests that reach a mutant, the cheapest first, and then seeds', async () => {
    const { judge, runs } = setUp(() => 1)
    expect(await judge(first)).toEqual(['survived'])
    expect(runs).toEqual(['1 cheap', '1 costly', '1 7'])
  })

  test.each(['fails', Infinity] as const)('stops at a confirmed failure: %s', async (result) => {
    const { judge, runs } = setUp((mutant) => (mutant === null ? 1 : result))
    expect(await judge(first)).toEqual(['caught'])
    expect(runs).toEqual(['1 cheap', 'none cheap', '1 cheap'])
  })

  test('does not count a test that fails without the mutant, and leaves it out', async () => {
    const { judge, runs } = setUp((_, check) => (check === 'cheap' ? 'fails' : 1))
    expect(await judge(first, second)).toEqual(['survived', 'survived'])
    expect(runs).not.toContain('2 cheap')
  })

  test('does not count a test that fails only once', async () => {
    let count = 0
    const { judge } = setUp(() => (++count === 1 ? 'fails' : 1))
    expect(await judge(first)).toEqual(['survived'])
  })

  test('does not count a timeout on a busy machine', async () => {
    const { judge } = setUp(() => 200_000)
    expect(await judge(first)).toEqual(['survived'])
  })

  test.each([0, 1, 2, 3, 4, 5, 6])('continues after an interruption at run %i', async (at) => {
    let count = 0
    const { judge, runs, journal } = setUp((mutant, check) => {
      if (count++ === at) throw new Error('interrupted')
      return mutant === second && check === 'costly' ? 'fails' : 1
    })
    await expect(judge(first, second)).rejects.toThrow('interrupted')
    appendFileSync(journal.path, '{"kind":"cau')
    expect(await judge(first, second)).toEqual(['survived', 'caught'])
    const passed = runs.filter((run) => !/^(2|none) costly/.test(run))
    expect(passed.sort()).toEqual(['1 7', '1 cheap', '1 costly', '2 cheap'])
  })
})

test('a continued measurement removes the mutant that an interruption has left', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-experiment-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const append = (path: string, text: string): void => {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    appendFileSync(join(folder, path), text)
  }
  append('mutants.json', '[]')
  append('steps.jsonl', '')
  append('originals/course/a.ts', 'original')
  append('tree/course/a.ts', 'mutant')
  mkdirSync(join(folder, 'tree/packages'))
  const coverage = new Journal(join(folder, 'coverage.jsonl'))
  for (const check of listChecks(join(folder, 'tree'))) coverage.add({ check, ms: 1, probes: [] })
  await (await Experiment.open(folder)).prepareJudge('', () => {})
  expect(readFileSync(join(folder, 'tree/course/a.ts'), 'utf8')).toBe('original')
})
