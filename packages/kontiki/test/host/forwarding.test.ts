/** A follower answers its forwarded calls from the receipts of leaders that replace each other. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { Forwarding } from '../../src/cluster/host/forwarding.ts'
import type { Entry } from '../../src/consensus/raft/index.ts'
import type { Replica } from '../../src/consensus/replica/index.ts'
import {
  type ClientRequestMessage,
  clientQueryRequest,
  clientRequest,
} from '../../src/consensus/wire/index.ts'
import { Bench } from '../raft/harness.ts'
import { appendEntries } from '../raft/messages.ts'

/** Plays a random history. Returns the id of each answered request, with the command's result. */
function play(random: Random): (readonly [requestId: number, result: number | undefined])[] {
  const member = { id: 'follower', replica: null, participates: true }
  const forwarding = new Forwarding({ member, random, defer: (run) => run(), responseBytesMax: 9 })
  const answers: ReturnType<typeof play> = []
  /** The leader's entries that the follower has not applied. A command is its request's id. */
  const log: (Entry & { readonly ticket: number | null })[] = []
  let [term, lastApplied, offeredIndex] = [1, 0, 0]
  const append = (id: number, ticket: number | null): boolean => {
    const index = lastApplied + log.length + 1
    return log.push({ index, term, kind: 'command', command: Uint8Array.of(id), ticket }) > 0
  }
  const open = forwarding.over(() => ({
    send: (request) =>
      request.kind === 'clientRequest' && append(request.requestId, request.ticket),
    close: () => {},
  }))
  const channel = open('leader:1', {
    ...{ opened: () => {}, nonsense: () => {}, closed: () => {} },
    message: (one) =>
      one.kind === 'clientResponse' && answers.push([one.requestId, one.response[0]]),
  })
  const steps: ((id: number) => unknown)[] = [
    (id) => channel.send(clientRequest(id, 0, 0, 0, Uint8Array.of(id))),
    (id) => append(id, null),
    function offer() {
      const receipts = log.flatMap(({ index, ticket, ...entry }) => {
        return ticket !== null && entry.term === term && index > offeredIndex
          ? [{ index, ticket }]
          : []
      })
      offeredIndex = lastApplied + log.length
      if (random.chance(0.8)) forwarding.offered(receipts, term)
    },
    function elect() {
      if (random.chance(0.5)) return
      log.length = random.integer(0, log.length)
      term += 1
      offeredIndex = 0
    },
    function apply() {
      for (const entry of log.splice(0, random.integer(0, 3))) {
        lastApplied = entry.index
        forwarding.applied(entry, { kind: 'applied', index: entry.index, response: entry.command })
      }
    },
  ]
  for (let id = 1; id < 100; id++) random.pick(steps)(id)
  return answers
}

test('a call gets only the result of its own command', () => {
  const answers = Array.from({ length: 100 }, (_, seed) => play(new Random(seed))).flat()
  expect(answers.filter(([requestId, result]) => result !== requestId)).toEqual([])
  expect(answers.length).toBeGreaterThan(100)
})

const { state } = new Bench().receive(appendEntries('s2', { term: 4 }))

// The leader counts the term in a query as the confirmation of its leadership by this member.
test.each([
  ['follows a leader', true, { state }, 4],
  ['does not participate', false, { state }, 0],
  ['has no replica', true, null, 0],
  ['has stopped', true, { state, isStopped: true }, 0],
  ['is suspended', true, { state, isSuspended: true }, 0],
  ['knows no leader', true, { state: new Bench({ currentTerm: 4 }).state }, 0],
  ['leads', true, { state: new Bench().lead().state }, 0],
])('the term in the query of a member that %s', (_, participates, replica, originTerm) => {
  const member = { id: 's1', replica: replica as Replica | null, participates }
  const parts = { member, random: new Random(1), defer: () => {}, responseBytesMax: 9 }
  const sent: ClientRequestMessage[] = []
  const open = new Forwarding(parts).over(() => ({
    send: (request) => sent.push(request) > 0,
    close: () => {},
  }))
  const events = { opened: () => {}, nonsense: () => {}, closed: () => {}, message: () => {} }
  open('leader:1', events).send(clientQueryRequest(1, 'linearizable', Uint8Array.of(1)))
  expect(sent).toMatchObject([{ origin: originTerm > 0 ? 's1' : '', originTerm }])
})
