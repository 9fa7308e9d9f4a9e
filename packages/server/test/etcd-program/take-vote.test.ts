/** When a member that was added as a voter asks for its vote. */
import { expect, test } from 'vitest'
import { promoteUntilVoter } from '../../src/etcd-program/take-vote.ts'

/** Returns the parts in which the server has asked. After the last part, the server stops. */
async function askedIn(...parts: ('joining' | 'learner' | 'removed' | 'voter')[]) {
  const asked: unknown[] = []
  let at = -1
  const status = () => {
    const part = parts[++at]
    return { part: part ?? 'removed', role: part === undefined ? 'stopped' : 'follower' } as const
  }
  await promoteUntilVoter(status, async () => asked.push(parts[at]), 0)
  return asked
}

test('a member asks until it is a voter, also if it seems removed after a restart', async () => {
  expect(await askedIn('joining', 'learner', 'voter', 'learner')).toEqual(['joining', 'learner'])
  expect(await askedIn('removed', 'removed', 'learner', 'voter')).toEqual(['learner'])
})

test('a member that is removed does not ask, and ends when its server stops', async () => {
  expect(await askedIn('learner', 'removed', 'removed')).toEqual(['learner'])
})
