/** How the write lock changes hands at a commit, with a log whose answers the test decides. */
import fc from 'fast-check'
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import type { AppendEvents } from 'kontiki/internal/consensus/state-machine/index.js'
import { expect, test, vi } from 'vitest'
import { encodeParkable } from '../../../src/engine/parkable.ts'
import { decode, encode } from '../../../src/engine/values.ts'
import { waitForLock } from '../../../src/write-lock/client/acquisition.ts'
import type { LockLink } from '../../../src/write-lock/client/link.ts'
import { WriteLockServer } from '../../../src/write-lock/leader/server.ts'
import { type Grant, unpackTakeAnswer } from '../../../src/write-lock/protocol/answers.ts'
import { askEveryMs, leaseMs, parkMsMax } from '../../../src/write-lock/protocol/timing.ts'
import { SimulatedClock } from '../../clock.ts'

const term = 3

interface Entry {
  readonly command: unknown[]
  readonly appended?: AppendEvents['appended']
  readonly answered?: ((isApplied: boolean, backlogMs?: number) => void) | undefined
}

function open() {
  const runtime = new SimulatedClock()
  const entries: Entry[] = []
  const add = (bytes: Uint8Array, events: Omit<Entry, 'command'>) =>
    void entries.push({ ...events, command: decode(bytes) as unknown[] })
  const server = new WriteLockServer({
    runtime,
    isLeader: () => true,
    isHeld: () => true,
    index: () => 0,
    log: () => ({
      term: () => term,
      append(bytes, _, { appended, answered }) {
        add(bytes, { appended, answered: (_isApplied, backlogMs = 0) => answered(backlogMs) })
      },
    }),
  })
  const admit = (bytes: Uint8Array) =>
    server.admit(bytes, (command, answered) => add(command, { answered }))
  return {
    runtime,
    server,
    entries,
    admit,
    kinds: () => entries.map(({ command: [kind] }) => kind),
    take: async (ticket: string, isWrite = false) =>
      unpackTakeAnswer(await server.take({ kind: 'take', ticket, isWrite, claim: '' })),
    commit: (ticket: string) => admit(encode(['commit', [ticket, 0, true], []])),
    write: (pass = '', value = 0, mayWait = true) =>
      admit(encodeParkable({ pass, mayWait, command: encode(['write', pass, value]) })),
  }
}

test('a commit is followed by the parked writes, and by the flag of the next holder', async () => {
  const { take, commit, write, entries, kinds } = open()
  const { pass } = (await take('a/1+')) as Grant
  const next = take('b/1+')
  write(pass)
  expect(kinds()).toEqual([])
  commit('a/1+')
  expect(kinds()).toEqual(['commit', 'write', 'hold'])
  entries[2]?.appended?.(9, term)
  expect(await next).toMatchObject({ index: 9, earlyTerm: term, hasHoldFlag: false })
})

test.each([
  ['a/1+', 'b/1'],
  ['a/1', 'b/1+'],
])('after %s, the ticket %s waits until its flag is applied', async (first, second) => {
  const { runtime, take, commit, entries } = open()
  await take(first)
  const granted = vi.fn()
  const next = take(second).then(granted)
  commit(first)
  entries[1]?.appended?.(9, term)
  await runtime.sleep(1)
  expect(granted).not.toHaveBeenCalled()
  for (const entry of entries) entry.answered?.(true)
  await next
  expect(granted.mock.calls).toMatchObject([[{ hasHoldFlag: true, earlyTerm: undefined }]])
})

test('after a refused commit, nothing goes ahead of its next attempt', async () => {
  const { server, take, commit, write, entries, kinds } = open()
  await take('a/1+')
  const next = take('b/1+')
  commit('a/1+')
  for (const entry of entries.splice(0)) entry.answered?.(false)
  write()
  expect([await next, await take('b/1+')]).toMatchObject([{ kind: 'wait' }, { kind: 'wait' }])
  expect(kinds()).toEqual(['parkable'])
  server.leave('a/1+', '')
  expect(await take('b/1+')).toMatchObject({ kind: 'granted' })
})

test.each([
  ['an earlier leader', 3, 'wait'],
  ['this leader', 1, 'granted'],
])('a leave after a commit and a flag of %s, at a new leader', async (_, lastIndex, kind) => {
  const { server, take } = open()
  server.onRoleChange(lastIndex)
  server.applied(1, encode(['commit', ['a/1', 0, true], []]), encode([null]))
  server.applied(2, encode(['commit', ['optimistic/1', 0, true], []]), encode([null]))
  server.applied(3, encode(['hold']), encode([3]))
  server.keep('a/1', '')
  server.leave('a/1', '')
  expect(await take('c/1')).toMatchObject({ kind })
})

test('plain writes get the lock only when the last commit is applied', async () => {
  const { runtime, take, commit, entries } = open()
  await take('a/1+')
  commit('a/1+')
  const granted = vi.fn()
  const next = take('b/1>0', true).then(granted)
  await runtime.sleep(1)
  expect(granted).not.toHaveBeenCalled()
  entries[0]?.answered?.(true)
  await next
  expect(granted.mock.calls).toMatchObject([[{ kind: 'granted' }]])
})

test('after slow writes, transactions get their time before the next writes', async () => {
  const { runtime, take, commit, write, entries, kinds } = open()
  const answerAll = (backlogMs = 0) => {
    for (const entry of entries.splice(0)) entry.answered?.(true, backlogMs)
  }
  write()
  const waiting = ['a/1', 'b/1', 'c/1'].map((ticket) => take(ticket))
  await runtime.sleep(40)
  answerAll(40)
  write()
  commit('a/1')
  expect(kinds()).toEqual(['commit', 'hold'])
  answerAll()
  await runtime.sleep(90)
  commit('b/1')
  expect(kinds()).toEqual(['commit', 'write', 'hold'])
  answerAll()
  await Promise.all(waiting)
})

test('commands beyond the limit of the parking are refused at once', async () => {
  const { take, write, kinds } = open()
  await take('a/1')
  for (let i = 0; i < 4097; i++) write()
  expect(kinds()).toEqual(['parkable'])
})

test.each([
  ['in its term', term, true, 1],
  ['in a later term', term + 1, true, 2],
  ['late', term, false, 2],
])('a member that applies an early grant %s', async (_, ownTerm, catchesUp, requests) => {
  const runtime = new SimulatedClock()
  const ask = vi.fn(async () => [9, 0, true, false, null, null])
  ask.mockResolvedValueOnce([9, 0, false, false, null, term] as never)
  const copy = { isHeld: () => true, term: () => ownTerm }
  const link = { runtime, ask, ownCopy: () => copy, catchesUp: () => catchesUp }
  const request = { kind: 'take', ticket: 'a/1+', isWrite: false } as const
  await waitForLock(link as unknown as LockLink, request, Deadline.start({}, runtime), () => {})
  expect(ask).toHaveBeenCalledTimes(requests)
})

const step = fc.record({
  kind: fc.constantFrom('take', 'write', 'write', 'commit', 'leave', 'answer', 'role', 'pause'),
  ticket: fc.constantFrom('a/1+', 'a/2', 'a/3>1', 'b@x/1+', 'b@x/2>0!', ''),
  isTrue: fc.boolean(),
  pauseMs: fc.constantFrom(1, 60, askEveryMs, leaseMs),
})

test('each write reaches the log once and in order, and none follows a refused one', async () => {
  const property = fc.asyncProperty(fc.array(step, { size: 'large' }), async (steps) => {
    const { runtime, server, take, commit, write, entries } = open()
    const passes = new Set<string>()
    const sent = new Map<string, number>()
    const takes: Promise<unknown>[] = []
    let answered = 0
    for (const { kind, ticket: own, isTrue, pauseMs } of steps) {
      const pass = [...passes].at(isTrue ? -1 : -2)
      if (kind === 'take') {
        const granted = take(own, own.includes('>')) as Promise<Grant>
        takes.push(granted.then((grant) => grant.pass && passes.add(grant.pass)))
      } else if (kind === 'write' && pass) {
        sent.set(pass, (sent.get(pass) ?? 0) + 1)
        write(pass, sent.get(pass), pauseMs !== 1)
      } else if (kind === 'commit') commit(own)
      else if (kind === 'leave') server.leave(own, isTrue ? '' : undefined)
      else if (kind === 'role') server.onRoleChange()
      else if (kind === 'pause') await runtime.sleep(pauseMs)
      else if (kind === 'answer' && answered < entries.length) {
        entries[answered++]?.answered?.(isTrue)
      }
    }
    await Promise.all([...takes, runtime.sleep(parkMsMax)])
    for (const [pass, count] of sent) {
      const own = entries.map(({ command }) => command).filter((command) => command[1] === pass)
      const applied = own.filter(([kind]) => kind === 'write')
      expect(own).toHaveLength(count)
      expect(own.slice(0, applied.length)).toEqual(applied.map((_, i) => ['write', pass, i + 1]))
    }
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
})
