/** Several locks in one call, in simulated time. */
import { LockBusyError } from 'kontiki'
import { describe, expect, test } from 'vitest'
import { hold, open } from './lock-holders.ts'

describe('a list of locks', () => {
  test.each([1, 2, 3])('excludes each name, with rising tokens (seed %i)', async (seed) => {
    const { ada, bob, eve } = open(seed)
    const lists = [['a', 'b'], ['b', 'a'], ['c', 'b', 'c'], ['a'], ['c', 'a'], ['b'], ['c']]
    const held = new Set<string>()
    const tokens = new Map<string, number>()
    const calls = [ada, bob, eve].flatMap((store, first) => {
      return lists.map(async (names, at) => {
        await store.sleep(1 + (((first + seed) * at * 37) % 200))
        await store.lock(names, async ({ fencingToken }) => {
          for (const name of new Set(names)) {
            expect(held.has(name)).toBe(false)
            expect(fencingToken).toBeGreaterThan(tokens.get(name) ?? 0)
            held.add(name)
            tokens.set(name, fencingToken)
          }
          await store.sleep(1 + at * seed * 150)
          for (const name of names) held.delete(name)
        })
      })
    })
    await Promise.all(calls)
    expect(tokens.size).toBe(3)
  })

  test.each([
    ['a', 'b'],
    ['b', 'a'],
  ])('yields to an action that holds %s and asks for %s', async (outer, inner) => {
    const { ada, bob } = open()
    const order: string[] = []
    let list: Promise<unknown> = Promise.resolve()
    await ada.lock(outer, async () => {
      list = bob.lock(['a', 'b'], () => order.push('list'))
      await ada.sleep(500)
      await ada.lock(inner, () => order.push('nested'), { wait: '5s' })
    })
    await list
    expect(order).toEqual(['nested', 'list'])
  })

  test('keeps its place while it holds up no other client', async () => {
    const { cluster, ada, bob, eve } = open()
    const first = hold(ada, 'a')
    await cluster.until(() => first.lock !== null)
    const list = hold(bob, ['a', 'b'])
    await cluster.run(200)
    const last = hold(eve, 'a')
    await cluster.run(5000)
    first.release()
    await cluster.run(500)
    expect([list.lock?.isHeld(), last.lock]).toEqual([true, null])
  })

  test.each([false, '1s'])('with wait: %s names the busy lock, and keeps none', async (wait) => {
    const { ada, bob, eve } = open()
    await ada.lock('b', async () => {
      const error = await bob.lock(['a', 'b'], () => {}, { wait }).catch((error) => error)
      expect(error).toBeInstanceOf(LockBusyError)
      expect(error.lock).toBe('b')
      expect(await eve.lock('a', () => 'free', { wait: false })).toBe('free')
    })
  })

  test('has up to 64 names', async () => {
    const { ada } = open()
    const names = Array.from({ length: 65 }, (_, at) => `seats/${at}`)
    expect(await ada.lock(names.slice(1), () => 'ran', { wait: false })).toBe('ran')
    await expect(ada.lock(names, () => {})).rejects.toThrow('1 to 64 names, not 65')
  })
})
