/** Additions of members while others are down. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { openMember } from './client.ts'
import { JsonClient } from './json.ts'

test('a member is added as long as a majority of the larger cluster answers', async () => {
  const [added, ...ports] = await freePorts(5)
  const servers = Object.fromEntries(ports.map((port, at) => [`m${at}`, `127.0.0.1:${port}`]))
  const members = await Promise.all(Object.keys(servers).map((id) => openMember({ id, servers })))
  onTestFinished(async () => void (await Promise.all(members.map(({ server }) => server.close()))))
  const client = new JsonClient(members[0]?.port as number)
  await waitFor('a put', () => client.put('key', ''))
  await members[3]?.server.close()
  await waitFor('a leader that misses the member', () => {
    return members.some(({ server }) => {
      const { role, peers, electionTimeoutMs } = server.status()
      const contactMs = peers?.find(({ id }) => id === 'm3')?.contactMs ?? Infinity
      return role === 'leader' && contactMs > electionTimeoutMs[1]
    })
  })
  const request = { peerURLs: [`http://127.0.0.1:${added}`] }
  await waitFor('three of five', () => client.call('cluster/member/add', request))
  const learner = { peerURLs: ['http://127.0.0.1:1'], isLearner: true }
  await expect(client.call('cluster/member/add', learner)).rejects.toThrow('unhealthy cluster')
})
