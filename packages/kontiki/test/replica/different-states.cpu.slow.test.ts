/** Members whose states differ although all results agree, in simulated time. */
import { expect, test } from 'vitest'
import { type Program, start } from './replay-cluster.ts'

/** A program whose state differs on each of these members from the second command on. */
const differingOn = (ids: string): Program => ({
  isExact: true,
  note: (id, total) => (total > 10 ? 'x'.repeat(ids.indexOf(id) + 1) : ''),
})

async function run(program: Program, ids = 'abc') {
  const started = await start(program, ids)
  await started.add(2, 1100)
  await started.cluster.sleep(3000)
  const hasStopped = (id: string) => started.cluster.running.get(id)?.status().role === 'stopped'
  return { ...started, stopped: () => [...ids].filter(hasStopped).join('') }
}

test.each([
  ['a', 'abc'],
  ['b', 'abc'],
  ['c', 'abc'],
  ['bd', 'abcde'],
])('only the minority %s of %s stops, at each start', async (odd, ids) => {
  const { add, total, restart, stopped } = await run(differingOn(odd), ids)
  expect(stopped()).toBe(odd)
  expect(await restart(differingOn(odd), odd)).toBe('DIVERGED')
  await add(2, 1100)
  expect(await total()).toBe(40)
  expect(await restart(differingOn(''), odd)).not.toMatch(/DIVERGED|REPLAY/)
  expect(stopped()).toBe('')
})

test('a member that differs while another is down stops when that one returns', async () => {
  const { cluster, add, close, open } = await start(differingOn('a'))
  const roles = () => [...cluster.running].filter(([, one]) => one.status().role === 'stopped')
  await close('c')
  await add(3, 1100)
  expect(roles()).toEqual([])
  await open(differingOn('a'), 'c')
  expect(roles().map(([id]) => id)).toEqual(['a'])
})

test.each(['ab', 'abc'])(
  '%s all differ, and refuse calls until they are corrected',
  async (ids) => {
    const { add, total, restart, stopped } = await run(differingOn(ids), ids)
    expect(stopped()).toBe('')
    await expect(add(1)).rejects.toMatchObject({ code: 'DIVERGED', outcome: 'notApplied' })
    await expect(total()).rejects.toMatchObject({ code: 'DIVERGED' })
    expect(await restart(differingOn(''))).not.toMatch(/DIVERGED|REPLAY/)
    await add(2, 1100)
    expect(await total()).toBe(40)
  },
)

test('snapshots whose bytes differ stop no member', async () => {
  expect((await run({ ...differingOn('a'), isExact: false })).stopped()).toBe('')
})
