/** Where the trials of one server run, how long, and when they yield to other work. */
import { readdirSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { runTrial, startDeadline } from '../../src/client/route.ts'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { realEngineRuntime } from '../../src/engine/engine-runtime.ts'
import type { Place, StepRequest } from '../../src/engine/requests.ts'
import { Trial, type TrialEnd } from '../../src/engine/trial.ts'
import { encode } from '../../src/engine/values.ts'
import type { DatabaseDefinition, Transaction } from '../../src/index.ts'
import { HelperJobs } from '../../src/member/helper-jobs.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from './simulated.ts'

beforeEach(requireDriver)

const insert = 'INSERT INTO t VALUES (NULL) RETURNING rowid'
const taking = (ms: number) => `SELECT instr('takes ${ms} ms', 'z')`
const fatal = (code: string, text: string) => ['fatal', code, expect.stringContaining(text), null]
const rowsOf = (end: TrialEnd) => (end[0] === 'result' ? end[2][1] : end)

/** Returns a function that sends the next statement of a transaction. */
function stepsOf(
  runner: { run(request: StepRequest): TrialEnd | Promise<TrialEnd> },
  ticket: string,
  place: Place,
) {
  let last: Pick<StepRequest, 'from' | 'seen'> = { from: 0, seen: Uint8Array.of() }
  return async (sql: string, changes: Partial<StepRequest> = {}): Promise<unknown> => {
    const trial = { ticket, place, timeoutMs: 60_000, start: ['', 0, true] as const, replayed: [] }
    const request = { ...trial, ...last, next: [sql, [], 'all'] as const, ...changes }
    const end = await runner.run({ kind: 'step', ...request })
    if (end[0] === 'result' || end[0] === 'failed') last = { from: request.from + 1, seen: end[1] }
    return rowsOf(end)
  }
}

async function open(definition: DatabaseDefinition = {}, folder = newFolder()) {
  const copy = new SimulatedCopy(definition, folder)
  copy.slowDownTrials()
  await copy.write('CREATE TABLE t (n UNIQUE)')
  const { trials } = copy.file.requests
  return {
    copy,
    trials,
    clock: copy.clock,
    begin: (place: Place, ticket = 'a/1') => stepsOf(trials, ticket, place),
    copies: () => readdirSync(folder).filter((name) => name.startsWith('trial-')),
    runs: untilTestEnds(vi.spyOn(Trial.prototype, 'run')).mock.calls,
  }
}

describe.each(['server', 'helper', 'copy'] as const)('a trial in the place %s', (place) => {
  test('continues only where its client is, and ends when it is idle', async () => {
    const { copy, clock, begin, runs } = await open()
    const step = begin(place)
    expect(await Promise.all([step(insert), step(insert)])).toEqual([[[1]], [[1]]])
    expect(runs).toHaveLength(1)
    expect(await step('DELETE FROM missing')).toContain('failed')
    for (const rowid of [2, 3]) {
      await clock.sleep(9000)
      expect(await step(insert)).toEqual([[rowid]])
    }
    expect(await copy.rows('SELECT * FROM t')).toEqual([])
    await clock.sleep(10_001)
    expect(await step(insert)).toEqual(['again', place])
    const other = place === 'server' ? 'helper' : 'server'
    for (const wrong of [{ from: 2 }, { seen: Uint8Array.of(1) }, { place: other }] as const) {
      expect(await step(insert, { from: 0 })).toEqual([[1]])
      expect(await step(insert, wrong)).toEqual(['again', 'place' in wrong ? other : place])
      expect(await step(insert)).toEqual(['again', place])
    }
  })

  test('can be ended at any moment, and then runs nothing and keeps no lock', async () => {
    const { copy, clock, trials, begin, runs } = await open()
    for (let ticks = 0; ticks < (place === 'server' ? 12 : 3); ticks++) {
      const answer = begin(place)(insert)
      for (let i = 0; i < ticks; i++) await (place === 'server' ? null : clock.sleep(0))
      trials.end('a/1')
      const before = runs.length
      await answer
      expect(await clock.timeOf(copy.write(insert))).toBe(0)
      expect(runs).toHaveLength(before)
    }
    const step = begin(place)
    await step(insert)
    await copy.file.close()
    expect(await step(insert)).toEqual(['again', place])
    expect(await begin(place)(insert)).toEqual(fatal('CLOSED', 'closed'))
  })
})

test('a trial yields to an entry or another trial between its statements', async () => {
  const { copy, clock, begin, runs, trials } = await open()
  const [first, second, third] = [begin('server'), begin('helper', 'b/1'), begin('server', 'c/1')]
  await first(insert)
  expect(await clock.timeOf(copy.write(insert))).toBe(0)
  expect(await first(insert)).toEqual(['again', 'server'])
  await first(insert, { from: 0 })
  const answers = Promise.all([second(insert), begin('server', 'd/1')(insert), third(insert)])
  trials.end('d/1')
  expect(await clock.timeOf(answers)).toBe(0)
  expect(await answers).toEqual([[[2]], ['again', 'server'], [[2]]])
  expect(runs.map(([{ ticket }]) => ticket)).not.toContain('d/1')
  const next = [await first(insert), await second(insert), await third(insert)]
  expect(next).toEqual([['again', 'server'], ['again', 'helper'], [[3]]])
})

test('a running statement has a grace period, about as long as a copy takes', async () => {
  const folder = newFolder()
  const { copy, clock, begin } = await open({}, folder)
  const delayBy = async (ms: number): Promise<unknown[]> => {
    const answer = begin('helper')(taking(ms))
    await clock.sleep(10)
    return [await clock.timeOf(copy.write(insert)), await answer]
  }
  expect(await delayBy(200)).toEqual([190, [[0]]])
  expect(await delayBy(9000)).toEqual([250, ['again', 'copy']])
  const two = [begin('helper')(taking(9000)), begin('server', 'b/1')('SELECT 1')]
  expect(await clock.timeOf(Promise.all(two))).toBe(250)
  for (const [bytes, graceMs] of [
    [15e6, 300],
    [101e6, 2000],
  ]) {
    truncateSync(join(folder, '1.sqlite'), bytes)
    expect(await delayBy(9000)).toEqual([graceMs, ['again', 'copy']])
  }
})

test('a request replaces another one of its ticket that is still running', async () => {
  const { clock, begin } = await open()
  const step = begin('helper')
  await step(insert)
  const replaced = step(taking(500))
  await clock.sleep(10)
  const again = ['again', 'helper']
  expect([await step(insert, { from: 2 }), await replaced]).toEqual([again, again])
})

test('at most two trials have a copy, which delays no entry and is removed', async () => {
  const folder = newFolder()
  writeFileSync(join(folder, 'trial-before-a-crash'), '')
  const { copy, clock, trials, begin, copies } = await open({}, folder)
  const running = ['a/1', 'b/1'].map((ticket) => begin('copy', ticket)(taking(5000)))
  const [hasty, patient] = [begin('copy', 'c/1'), begin('copy', 'd/1')]
  const waiting = patient('SELECT count(*) FROM t')
  expect(await hasty(insert, { timeoutMs: 1000 })).toEqual(fatal('TIMEOUT', 'did not begin'))
  expect(await clock.timeOf(copy.write(insert))).toBe(0)
  expect(await Promise.all(running)).toEqual([[[0]], [[0]]])
  expect(copies().filter((name) => !name.endsWith('-journal'))).toHaveLength(2)
  trials.end('a/1')
  expect(await clock.timeOf(waiting)).toBeLessThanOrEqual(250)
  expect(await waiting).toEqual([[1]])
  await trials.reset()
  await waitFor('the copies are removed', () => copies().length === 0)
})

test('timeoutMs limits each statement, and trialTimeoutMs their sum', async () => {
  const { copy, clock, begin } = await open({ trialTimeoutMs: 1000 })
  const late = await begin('helper')(taking(900), { timeoutMs: 800 })
  expect(late).toEqual(fatal('TOO_MUCH_WORK', 'raise timeoutMs'))
  const step = begin('helper')
  for (let i = 0; i < 2; i++) {
    expect(await step(taking(400), { timeoutMs: 500 })).toEqual([[0]])
    await clock.sleep(2000)
  }
  expect(await step(taking(400))).toEqual(fatal('TOO_MUCH_WORK', 'raise trialTimeoutMs'))
  await using tx = await copy.db.begin({ timeoutMs: 300 })
  await tx.get(taking(400), [], { timeoutMs: 500 })
  await expect(tx.batch([{ sql: taking(400) }])).rejects.toThrow('within 300 ms')
  await expect(tx.commit()).rejects.toMatchObject({ code: 'TOO_MUCH_WORK' })
})

test('a killed helper is replaced once, and other failures end only the trial', async () => {
  const { copy, begin } = await open()
  const jobs = untilTestEnds(vi.spyOn(HelperJobs.prototype, 'run'))
  const failWith = (code: string, ticket: string, errcode?: number): Promise<unknown> => {
    jobs.mockImplementationOnce(() => {
      throw Object.assign(new Error('broken'), { code, errcode })
    })
    return begin('helper', ticket)(insert)
  }
  expect(await failWith('SIGKILL', 'a/1')).toEqual(['again', 'helper'])
  expect(await failWith('SIGKILL', 'a/1')).toEqual(fatal('TRIAL_FAILED', 'broken'))
  expect(await failWith('SIGSEGV', 'a/2')).toEqual(fatal('TRIAL_FAILED', 'broken'))
  expect(await failWith('SQLITE_IOERR', 'a/3')).toEqual(fatal('SQLITE_IOERR', 'broken'))
  expect(await failWith('ERR_SQLITE_ERROR', 'a/4', 26)).toEqual(fatal('SQLITE_NOTADB', 'broken'))
  await copy.write(insert)
  expect(await begin('helper')(insert)).toEqual([[2]])
})

test('a trial restores its connection, and tells a full disk from used rowids', async () => {
  const engine = new Engine(join(newFolder(), 'db'), { role: 'helper', runtime: realEngineRuntime })
  const { connection } = engine
  using _ = { [Symbol.dispose]: () => connection.close() }
  connection.driver.exec(`${internalTablesSql};
    CREATE TABLE t (n INTEGER PRIMARY KEY AUTOINCREMENT);
    INSERT INTO t VALUES (${2n ** 63n - 1n}); DELETE FROM t; CREATE TABLE large (n);
    PRAGMA max_page_count = 20`)
  const trial = new Trial(engine)
  const step = stepsOf(trial, 'a/1', 'helper')
  await step('CREATE TABLE gone (n)', { start: ['', 0, false] })
  expect(await step('SELECT count(*) FROM gone')).toEqual([[0]])
  expect(await step('SELECT 1', { ticket: 'b/1' })).toEqual(['again', 'helper'])
  expect(connection.own('PRAGMA foreign_keys').get()).toEqual([1n])
  const tryWrite = (sql: string) => {
    const command = encode(['batch', [sql, [], null]])
    return trial.run({ kind: 'write', ticket: 'a/2', place: 'helper', timeoutMs: 1, command })
  }
  expect(tryWrite('SELECT count(*) FROM gone')[1]).toBe('SQLITE_ERROR')
  expect(tryWrite(insert)[1]).toBe('REFUSED')
  expect(tryWrite('INSERT INTO large VALUES (zeroblob(1e6))')[1]).toBe('SQLITE_FULL')
  expect(tryWrite('INSERT INTO t VALUES (1)')).toEqual(['passed'])
  expect([connection.driver.inTransaction(), connection.watchesRowids]).toEqual([false, false])
})

describe('the trial of a procedure', () => {
  /** The procedure runs each text as a statement, and blocks for each number of milliseconds. */
  async function openWithProcedure() {
    const all = (tx: Transaction, ...steps: (string | number)[]): void => {
      for (const step of steps) {
        if (typeof step === 'string') tx.all(step)
        else clock.nowMs += step
      }
    }
    const { copy, clock, runs } = await open({
      procedures: { all: { 1: all } },
      trialTimeoutMs: 9000,
    })
    const call = (steps: unknown[], timeoutMs = 3000, place: Place = 'helper', name = 'all') => {
      runs.length = 0
      const command = encode(['call', name, null, steps])
      const request = { ticket: 'a/1', place, timeoutMs, command, passed: [] }
      return copy.file.requests.answer({ kind: 'call', ...request })
    }
    return { copy, call, places: () => runs.map(([{ place }]) => place).join() }
  }

  test('tries a statement without a bound in a helper first', async () => {
    const { call, places } = await openWithProcedure()
    const steps = [insert, 'SELECT * FROM t', taking(1), taking(1)]
    expect(await Promise.all([call(steps), call(steps)])).toEqual(Array(2).fill(['passed', true]))
    expect(places()).toBe('server,helper,server')
    await call(steps, 3000, 'copy')
    expect(places()).toBe('server,copy,server')
    await call(['UPDATE t SET n = randomblob(9)'])
    expect(places()).toBe('server,helper,server')
    expect(await call([taking(999), taking(1), taking(9000)])).toEqual(['passed'])
    expect(places()).toBe('server,helper,server,helper')
    expect(await call(Array.from({ length: 11 }, (_, ms) => taking(ms)))).toEqual(['passed'])
    expect(places()).toBe(Array(10).fill('server,helper').join())
  })

  test('times out if other work has left it little time', async () => {
    const { copy, call } = await openWithProcedure()
    await expect(call([2990, taking(50)])).rejects.toMatchObject({ code: 'TIMEOUT' })
    const deadline = startDeadline(copy.route, { timeoutMs: 3000 })
    await copy.clock.sleep(2999)
    const command = encode(['call', 'all', null, [5, insert]])
    const request = { kind: 'call', ticket: 'a/2', place: 'helper', command, passed: [] } as const
    const trial = runTrial(copy.route, deadline, (_, timeoutMs) => ({ ...request, timeoutMs }))
    await expect(trial).rejects.toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  })

  test('fails only because of its time', async () => {
    const { call } = await openWithProcedure()
    expect(await call([49, insert])).toEqual(['passed', true])
    expect(await call([50, insert])).toEqual(['passed', false])
    expect(await call([3000, insert])).toEqual(['passed', false])
    await expect(call([3001, insert])).rejects.toThrow(/3000 ms.*raise timeoutMs/)
    await expect(call([9001, insert], 20_000)).rejects.toThrow(/9000 ms.*raise trialTimeoutMs/)
    await expect(call([500, taking(2600)])).rejects.toMatchObject({ code: 'TOO_MUCH_WORK' })
    const duplicate = "INSERT INTO t VALUES (1), ('a' LIKE 'a')"
    expect(await call([duplicate, taking(9000)])).toEqual(['passed'])
    expect(await call(['DELETE FROM missing', taking(9000)])).toEqual(['passed', true])
    expect(await call([], 3000, 'helper', 'missing')).toEqual(['passed'])
  })
})

describe('the trial after an optimistic one', () => {
  async function openOptimistic() {
    const opened = await open()
    await opened.clock.sleep(1)
    await opened.begin('server')(insert, { isOptimistic: true })
    return opened
  }

  test('runs in the same turn, so that both commits can share a message', async () => {
    const { trials, clock, begin } = await openOptimistic()
    const nextTurn = clock.sleep(0).then(() => 'the next turn')
    trials.end('a/1')
    const next = begin('server', 'a/2')(insert, { isOptimistic: true })
    expect(await Promise.race([next, nextTurn])).toEqual([[1]])
  })

  test('follows waiting entries, also if they need two turns', async () => {
    const { copy, clock, begin } = await openOptimistic()
    const { apply } = Engine.prototype
    const spy = untilTestEnds(vi.spyOn(Engine.prototype, 'apply'))
    spy.mockImplementation(function (this: Engine, ...given) {
      clock.nowMs += 100
      return apply.apply(this, given)
    })
    const applied = copy.write(insert).then(() => copy.write(insert))
    expect(await begin('server', 'a/2')(insert, { isOptimistic: true })).toEqual([[3]])
    await applied
  })
})
