/** Queries that wait for their turn behind slow ones. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { Raft } from '../../src/consensus/raft/index.ts'
import { serviceOptions } from '../../src/consensus/replica/index.ts'
import { QueryService } from '../../src/consensus/replica/queries.ts'
import { RefusalResponses } from '../../src/consensus/replica/responses.ts'
import { clientQueryRequest } from '../../src/consensus/wire/index.ts'

const queryMs = 600
const queryBytes = 100
const burstLength = 4

/** Returns a function that fills the service with queries, and returns the status of each. */
function setUp(): () => string[] {
  const recovered = { currentTerm: 1, votedFor: null, entries: [] }
  const { state } = new Raft({ id: 'a', voters: ['a'], random: new Random(1), now: 0, recovered })
  const turns: (() => void)[] = []
  let now = 1000
  let lastId = 0
  const service: QueryService = new QueryService({
    server: {
      state,
      read: (readId) => service.answered({ kind: 'readGranted', readId, index: 0 }),
      soon: (turn) => turns.push(turn),
    },
    machine: {
      query(query) {
        now += queryMs
        return query
      },
    },
    catchUp: { copy: 'current' },
    clock: { now: () => now },
    nextId: () => ++lastId,
    refusals: new RefusalResponses({ state }, () => ''),
    options: {
      ...serviceOptions({ followerReads: true }),
      queriesBytesMax: burstLength * queryBytes,
    },
  })
  return () => {
    const statuses: string[] = []
    for (let place = 0; place < burstLength; place++) {
      const request = clientQueryRequest(place + 1, 'linearizable', new Uint8Array(queryBytes))
      service.ask(request, ({ status }) => statuses.push(status))
    }
    while (turns.length > 0) turns.shift()?.()
    return statuses
  }
}

test('queries that have waited for a second are refused, and free their bytes', () => {
  const burst = setUp()
  const expected = ['ok', 'ok', 'overloaded', 'overloaded']
  expect(burst()).toEqual(expected)
  expect(burst()).toEqual(expected)
})
