/** What an observed server reports about itself: its messages, and the changes of its state. */
import type { Observation } from 'kontiki/internal/consensus/replica/index.js'
import { expect, test } from 'vitest'
import { commandDatagram, threeServers } from './world.ts'

test('a server reports everything first, and then messages and changes', () => {
  const { world, leader } = threeServers()
  const seen: Observation[] = []
  leader.server.observe((observation) => {
    seen.push(JSON.parse(JSON.stringify(observation)))
    return true
  })
  world.settle()
  const { id, state } = leader.server
  const [first] = seen
  expect(first).toMatchObject({ isFirst: true, sent: [], timeLeft: null })
  expect(first?.changed).toMatchObject({ role: 'leader', currentTerm: state.currentTerm })
  expect(first?.log?.entries).toEqual([
    { index: 1, term: state.currentTerm, kind: 'noop', text: '' },
  ])

  leader.server.receive(commandDatagram('hello'), null)
  world.settle()
  const later = seen.slice(1)
  expect(later.flatMap(({ log }) => log?.entries ?? [])).toMatchObject([{ text: 'hello' }])
  const loaded = later.flatMap(({ sent }) => sent).filter(({ isLoaded }) => isLoaded)
  expect(loaded.map(({ message }) => message.from)).toEqual([id, id])
  expect(loaded[0]?.text).toContain('"hello"')
  const received = later.flatMap(({ received }) => received)
  expect(new Set(received.map(({ message }) => message.kind))).toEqual(
    new Set(['appendEntriesResponse']),
  )
  expect(later.map(({ changed }) => changed.commitIndex)).toContain(2)
  expect(later.some(({ changed }) => 'currentTerm' in changed)).toBe(false)

  leader.server.suspend()
  world.settle()
  expect(seen.at(-1)?.changed).toEqual({ status: 'paused' })
  leader.server.observe(null)
  const { length } = seen
  world.run(1000)
  expect(seen).toHaveLength(length)
})

test('a change is reported again if its report was dropped', () => {
  const { world, leader } = threeServers()
  const seen: Observation[] = []
  let isBusy = false
  leader.server.observe((observation) => {
    if (!isBusy) seen.push(observation)
    return !isBusy
  })
  world.settle()
  isBusy = true
  leader.server.receive(commandDatagram('hello'), null)
  world.settle()
  isBusy = false
  world.run(100)
  expect(seen.flatMap(({ log }) => log?.entries ?? []).map(({ text }) => text)).toEqual([
    '',
    'hello',
  ])
})
