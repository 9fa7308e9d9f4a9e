/** The steps of a closing member depend on the other members, and on a successor on its host. */
import { expect, test } from 'vitest'
import { prepareToClose } from '../../src/cluster/host/closing.ts'

interface Situation {
  readonly hasDiscovery?: boolean
  /** Another process waits for the data directory. It may close during the hand-over. */
  readonly successor?: 'waits' | 'closes'
  readonly down?: string
}

/** Closes the member a of three, and returns its steps. */
function stepsOf({ hasDiscovery, successor, down }: Situation): string[] {
  const [steps, deferred]: [string[], (() => void)[]] = [[], []]
  const defer = (action: () => void) => deferred.push(action)
  const workers = { hasSuccessor: successor !== undefined }
  const member = {
    id: 'a',
    status: () => ({ role: 'follower' }),
    addressOf: (id: string) => id,
    transport: { connectedAs: (id: string) => id !== 'a' && id !== down },
    replica: {
      state: { configuration: { addresses: new Map([...'abc'].map((id) => [id, id])) } },
      snapshotForRestart: () => void steps.push('snapshot'),
    },
    handOver(done: () => void) {
      workers.hasSuccessor = successor === 'waits'
      defer(done)
    },
  }
  const leave = (done: () => void) => {
    steps.push('give up the vote')
    defer(done)
  }
  const elsewhere = (_address: string, { closed }: { closed: () => void }) => {
    return { send: () => defer(closed), close: () => {} }
  }
  const discovery = hasDiscovery ? { leave } : null
  const host = { member, discovery, workers, elsewhere, client: { close: defer } }
  const parts = { defer, clock: { now: () => 0 }, dialer: { later: () => () => {} } }
  prepareToClose(host as never, parts as never, () => steps.push('close'))
  for (const action of deferred) action()
  return steps
}

test.each<[Situation, string[]]>([
  [{}, ['snapshot', 'close']],
  [{ down: 'c' }, ['close']],
  [{ successor: 'waits' }, ['close']],
  [{ hasDiscovery: true }, ['give up the vote', 'snapshot', 'close']],
  [{ hasDiscovery: true, successor: 'waits' }, ['close']],
  [{ hasDiscovery: true, successor: 'closes', down: 'c' }, ['give up the vote', 'close']],
])('with %j, the steps are %j', (situation, steps) => {
  expect(stepsOf(situation)).toEqual(steps)
})
