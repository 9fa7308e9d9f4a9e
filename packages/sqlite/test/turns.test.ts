/** The leader's queue of transactions. */
import { expect, test } from 'vitest'
import { askEveryMs, inheritMs, leaseMs, Turns } from '../src/engine/turns.ts'

/** Lets a ticket ask as a waiting client does. Returns the time at which it gets the turn. */
function waitForTurn(turns: Turns, ticket: string, fromMs: number): number {
  let atMs = fromMs
  while (!turns.take(ticket, false, atMs)) atMs += askEveryMs
  return atMs
}

test('turns go in the order of arrival, and to plain writes first', () => {
  const turns = new Turns()
  for (const ticket of ['a/1', 'b/1', 'c/1', 'a/2', 'b/1']) turns.take(ticket, false, 0)
  turns.take('d/1', true, 0)
  turns.leave('c/1', 0)
  const order = []
  for (; turns.holder !== null; turns.leave(turns.holder, 1)) order.push(turns.holder)
  expect(order).toEqual(['a/1', 'd/1', 'b/1', 'a/2'])
})

test('a stopped client costs one lease, however many of its transactions wait', () => {
  const turns = new Turns()
  for (let i = 0; i < 16; i++) turns.take(`a/${i}`, false, i * 100)
  expect(waitForTurn(turns, 'b/1', 1600)).toBe(leaseMs)
})

test('a renewal keeps the turn', () => {
  const turns = new Turns()
  turns.take('a/1', false, 0)
  turns.keep('a/1', 1600)
  expect(waitForTurn(turns, 'b/1', 1600)).toBe(1600 + leaseMs)
})

test("a pause of the leader does not end the holder's lease", () => {
  const turns = new Turns()
  turns.take('a/1', false, 0)
  turns.take('b/1', false, 0)
  expect(turns.take('b/1', false, 60_000)).toBe(false)
})

test('a new leader keeps the turn free for its earlier holder, but not for long', () => {
  const turns = new Turns()
  turns.reserve(0)
  expect(turns.take('b/1', true, 0)).toBe(false)
  turns.reclaim('a/1', 'a migration', 100)
  expect([turns.holder, turns.claim]).toEqual(['a/1', 'a migration'])
  turns.reserve(1000)
  expect(waitForTurn(turns, 'b/2', 1000)).toBe(1000 + inheritMs)
  turns.reclaim('a/1', 'a migration', 2000)
  expect([turns.holder, turns.claim]).toEqual(['b/2', ''])
})

test('the turn of a stopped client is exclusive only until its lease ends', () => {
  const turns = new Turns()
  turns.reclaim('a/1', 'a migration', 0)
  expect([turns.isExclusive(leaseMs - 1), turns.isExclusive(leaseMs)]).toEqual([true, false])
})
