/** The ways in which the wait for a replay check ends without that check. */
import { expect, test, vi } from 'vitest'
import { whenReady } from '../../src/cluster/host/readiness.ts'
import { entry, type InstallSnapshotRequest } from '../../src/consensus/raft/index.ts'
import { ReplayRecorder } from '../../src/consensus/replica/replay-recorder.ts'
import { encodeRecords } from '../../src/consensus/replica/replay-records.ts'

/** Returns a recorder with a record of entry 5 in term 2, and a log of ten entries of `logTerm`. */
function recorderWith(logTerm: number, canStop = true): ReplayRecorder {
  const record = {
    index: 5,
    term: 2,
    results: 0,
    states: new Map(),
    isAgreed: true,
    isBinding: true,
    runtime: 0,
  }
  const matches = (index: number, term: number) => index <= 10 && term === logTerm
  return new ReplayRecorder({
    state: {
      configuration: { voters: [], votersOld: null },
      currentTerm: 3,
      log: { lastIndex: 10, matches },
    },
    storage: { stored: encodeRecords([record]) },
    check: { canStop: () => canStop },
    watchClock() {},
  } as never)
}

const usual = { logTerm: 2, canStop: true, term: 3, lastIndex: 20 }

test.each([
  ['a record can stop the member', usual, true, true],
  ['the log has another entry than the record', { ...usual, logTerm: 1 }, false, false],
  ['a record can only warn', { ...usual, canStop: false }, false, false],
  ['the log has all its entries', { ...usual, canStop: false, lastIndex: 8 }, false, true],
  ['its sender no longer leads', { ...usual, term: 2 }, false, true],
])('a snapshot arrives, and %s', (_, { logTerm, canStop, term, lastIndex }, waits, isPending) => {
  const recorder = recorderWith(logTerm, canStop)
  const request = { term, snapshot: { lastIndex, lastTerm: 2 } } as InstallSnapshotRequest
  expect(recorder.postponeSnapshot(request) !== request).toBe(waits)
  expect(recorder.isPending).toBe(isPending)
})

test('a record is dropped when a recovery has replaced its entry', () => {
  const recorder = recorderWith(2)
  recorder.applied(entry(4, 3, 'configuration', Uint8Array.of()), { kind: 'nothing' })
  expect(recorder.isPending).toBe(false)
})

test.each(['TIMEOUT', 'ABORTED', 'CLOSED'])('the wait for the check ends with %s', (code) => {
  const steps: (() => void)[] = []
  const call = (
    _kind: string,
    _request: object,
    _limits: object,
    done: (ended: object) => void,
  ) => {
    steps.push(() => done({ error: null, clientId: 1 }))
    return { cancel() {} }
  }
  const member = { status: () => ({ checksReplay: true, electionTimeoutMs: [150, 300] }) }
  const host = {
    client: { call },
    discovery: null,
    member,
    state: 'running',
    failure: null,
  }
  const clock = { now: () => 0 }
  const dialer = { later: (_: number, action: () => void) => steps.push(action) }
  const done = vi.fn()
  const wait = whenReady(host as never, { clock, dialer } as never, { timeoutMs: 1000 }, done)
  for (let step = 0; step < 5; step++) steps.shift()?.()
  expect(done).not.toHaveBeenCalled()
  if (code === 'TIMEOUT') clock.now = () => 1000
  else if (code === 'ABORTED') wait.cancel()
  else host.state = 'closing'
  steps.shift()?.()
  expect(done.mock.calls).toMatchObject([[{ error: { code } }]])
  expect(steps).toEqual([])
})
