/** The leader's queue of transactions. */
import { expect, test } from 'vitest'
import {
  askEveryMs,
  leaseMs,
  reservationMs,
  WriteLockQueue,
} from '../src/engine/write-lock-queue.ts'

/** Lets a ticket ask as a waiting client does. Returns the time at which it gets the write lock. */
function waitForLock(queue: WriteLockQueue, ticket: string, fromMs: number): number {
  let atMs = fromMs
  while (!queue.take(ticket, false, atMs)) atMs += askEveryMs
  return atMs
}

test('the write lock is granted in the order of arrival, and to plain writes first', () => {
  const queue = new WriteLockQueue()
  for (const ticket of ['a/1', 'b/1', 'c/1', 'a/2', 'b/1']) queue.take(ticket, false, 0)
  queue.take('d/1', true, 0)
  queue.leave('c/1', 0)
  const order = []
  for (; queue.holder !== null; queue.leave(queue.holder, 1)) order.push(queue.holder)
  expect(order).toEqual(['a/1', 'd/1', 'b/1', 'a/2'])
})

test('a stopped client costs one lease, however many of its transactions wait', () => {
  const queue = new WriteLockQueue()
  for (let i = 0; i < 16; i++) queue.take(`a/${i}`, false, i * 100)
  expect(waitForLock(queue, 'b/1', 1600)).toBe(leaseMs)
})

test('a renewal keeps the write lock', () => {
  const queue = new WriteLockQueue()
  queue.take('a/1', false, 0)
  queue.keep('a/1', 1600)
  expect(waitForLock(queue, 'b/1', 1600)).toBe(1600 + leaseMs)
})

test("a pause of the leader does not end the holder's lease", () => {
  const queue = new WriteLockQueue()
  queue.take('a/1', false, 0)
  queue.take('b/1', false, 0)
  expect(queue.take('b/1', false, 60_000)).toBe(false)
})

test('a new leader keeps the lock free for its earlier holder, but not for long', () => {
  const queue = new WriteLockQueue()
  queue.reserve(0)
  expect(queue.take('b/1', true, 0)).toBe(false)
  queue.reclaim('a/1', 'a migration', 100)
  expect([queue.holder, queue.claim]).toEqual(['a/1', 'a migration'])
  queue.reserve(1000)
  expect(waitForLock(queue, 'b/2', 1000)).toBe(1000 + reservationMs)
  queue.reclaim('a/1', 'a migration', 2000)
  expect([queue.holder, queue.claim]).toEqual(['b/2', ''])
})

test('the lock of a stopped client is exclusive only until its lease ends', () => {
  const queue = new WriteLockQueue()
  queue.reclaim('a/1', 'a migration', 0)
  expect([queue.isExclusive(leaseMs - 1), queue.isExclusive(leaseMs)]).toEqual([true, false])
})
