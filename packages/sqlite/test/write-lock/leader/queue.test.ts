/** The leader's queue of transactions. */
import { expect, test } from 'vitest'
import {
  transactionPhaseMsMax,
  WriteLockQueue,
  yieldedPhasesMax,
} from '../../../src/write-lock/leader/queue.ts'
import { askEveryMs, leaseMs, reservationMs } from '../../../src/write-lock/protocol/timing.ts'

const transaction = (ticket: string) => ({ ticket, isWrite: false })
const writes = (ticket: string) => ({ ticket, isWrite: true })

/** Lets all holders leave until the queue is empty. Returns the holders of each grant. */
function drain(queue: WriteLockQueue, atMs: number): string[] {
  const grants: string[] = []
  while (queue.holders.length > 0) {
    grants.push(queue.holders.join(' '))
    for (const holder of queue.holders) queue.leave(holder, atMs)
  }
  return grants
}

/** Lets a ticket ask as a waiting client does. Returns the time at which it gets the write lock. */
function waitForLock(queue: WriteLockQueue, ticket: string, fromMs: number): number {
  for (let atMs = fromMs; atMs < fromMs + 10 * leaseMs; atMs += askEveryMs) {
    if (queue.take(transaction(ticket), atMs)) return atMs
  }
  return Infinity
}

test('the write lock is granted in the order of arrival, and to plain writes first', () => {
  const queue = new WriteLockQueue()
  for (const ticket of ['a/1', 'b/1', 'c/1', 'a/2', 'b/1']) queue.take(transaction(ticket), 0)
  queue.take(writes('d/1'), 0)
  queue.leave('c/1', 0)
  expect(drain(queue, 1)).toEqual(['a/1', 'd/1', 'b/1', 'a/2'])
})

test('a stopped client costs one lease, however many of its transactions wait', () => {
  const queue = new WriteLockQueue()
  for (let i = 0; i < 16; i++) queue.take(transaction(`a/${i}`), i * 100)
  expect(waitForLock(queue, 'b/1', 1600)).toBe(leaseMs)
})

test('a renewal keeps the write lock', () => {
  const queue = new WriteLockQueue()
  queue.take(transaction('a/1'), 0)
  queue.keep('a/1', 1600)
  expect(waitForLock(queue, 'b/1', 1600)).toBe(1600 + leaseMs)
})

test("a pause of the leader does not end the holder's lease", () => {
  const queue = new WriteLockQueue()
  queue.take(transaction('a/1'), 0)
  queue.take(transaction('b/1'), 0)
  expect(queue.take(transaction('b/1'), 60_000)).toBe(false)
})

test('a new leader keeps the lock free for its earlier holder, but not for long', () => {
  const queue = new WriteLockQueue()
  queue.reserve(0)
  expect(queue.take(writes('b/1'), 0)).toBe(false)
  queue.reclaim('a/1', 'a migration', 100)
  expect([...queue.holders, queue.claim]).toEqual(['a/1', 'a migration'])
  queue.reserve(1000)
  expect(waitForLock(queue, 'b/2', 1000)).toBe(1000 + reservationMs)
  queue.reclaim('a/1', 'a migration', 2000)
  expect([...queue.holders, queue.claim]).toEqual(['b/2', ''])
})

test('the lock of a stopped client is exclusive only until its lease ends', () => {
  const queue = new WriteLockQueue()
  queue.reclaim('a/1', 'a migration', 0)
  expect([queue.isExclusive(leaseMs - 1), queue.isExclusive(leaseMs)]).toEqual([true, false])
})

/** Returns a queue whose phase of writes has lasted from 0 to `endMs`. `t/1` has the lock. */
function afterWrites(endMs: number, clients = ['w']): WriteLockQueue {
  const queue = new WriteLockQueue()
  queue.take(transaction('t/0'), 0)
  for (const client of clients) queue.take(writes(`${client}/1>0`), 0)
  queue.leave('t/0', 0)
  queue.take(transaction('t/1'), 0)
  for (const holder of queue.holders) queue.leave(holder, endMs)
  return queue
}

test('writes share the lock, and others join them only while no transaction waits', () => {
  const queue = new WriteLockQueue()
  for (const request of [
    writes('a/1>0'),
    writes('b/1>0'),
    transaction('t/1'),
    writes('c/1>0'),
    writes('d/1>0'),
  ]) {
    queue.take(request, 0)
  }
  expect(drain(queue, 1)).toEqual(['a/1>0 b/1>0', 't/1', 'c/1>0 d/1>0'])
})

test('an urgent write ends the phase of transactions', () => {
  const ticket = 'u/1>0!'
  const queue = afterWrites(10)
  for (const request of [transaction('t/2'), writes('w/2>1'), writes(ticket)]) {
    queue.take(request, 10)
  }
  expect(drain(queue, 11)).toEqual(['t/1', `w/2>1 ${ticket}`, 't/2'])
})

test('urgent writes join a phase until its first writes have left', () => {
  const queue = new WriteLockQueue()
  for (const request of [writes('w/1>0'), transaction('t/1'), writes('a/1>0!')]) {
    queue.take(request, 0)
  }
  queue.leave('w/1>0', 1)
  queue.take(writes('b/1>0!'), 1)
  expect(drain(queue, 2)).toEqual(['a/1>0!', 't/1', 'b/1>0!'])
})

test.each([
  [10, ['v', 'w'], 40],
  [10, ['w'], 20],
  [80, ['w'], transactionPhaseMsMax],
  [500, ['w'], 500],
])('after %i ms of writes by %j, transactions go first for %i ms', (writesMs, clients, firstMs) => {
  const queue = afterWrites(writesMs, clients)
  for (const request of [writes('w/2>1'), transaction('t/2'), transaction('t/3')]) {
    queue.take(request, writesMs)
  }
  queue.leave('t/1', writesMs + firstMs)
  expect(drain(queue, writesMs + firstMs + 1)).toEqual(['t/2', 'w/2>1', 't/3'])
})

test.each([
  ['precedes a later write of its program', 'a/6>5', '', ['a/5', 'a/6>5']],
  ['follows an earlier write of its program', 'a/6>4', '', ['a/6>4', 'a/5']],
  ['of an earlier release follows each write of its program', 'a/6', '', ['a/6', 'a/5']],
  ['follows the writes of all programs if it is exclusive', 'b/9>8', 'import', ['b/9>8', 'a/5']],
])('a transaction %s', (_, ticket, claim, order) => {
  const queue = afterWrites(10)
  queue.take({ ...transaction('a/5'), claim }, 10)
  queue.take(writes(ticket), 10)
  expect(drain(queue, 11)).toEqual(['t/1', ...order])
})

test("a stream of its own program's writes does not starve a transaction", () => {
  const queue = new WriteLockQueue()
  queue.take(writes('a/1>0'), 0)
  let phase = 1
  for (; !queue.take(transaction('a/100'), phase) && phase < 50; phase++) {
    queue.take(writes(`a/${phase + 1}>0`), phase)
    queue.leave(`a/${phase}>0`, phase)
  }
  expect(phase).toBe(yieldedPhasesMax + 2)
})

test('stopped clients that share the lock cost one lease together', () => {
  const queue = new WriteLockQueue()
  for (const ticket of ['a/1', 'b/1', 'c/1']) queue.take(writes(ticket), 0)
  queue.leave('a/1', 0)
  expect(waitForLock(queue, 't/1', 0)).toBe(leaseMs)
})
