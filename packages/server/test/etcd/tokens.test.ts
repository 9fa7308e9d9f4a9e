/** Which requests count as a use of a token. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { bytesOf, EtcdClient, openMember } from './client.ts'
import { JsonClient, passwordOf } from './json.ts'

test('renewals and new watches on open streams keep a token alive', async () => {
  vi.useFakeTimers({ toFake: ['Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const { server, port } = await openMember()
  const [json, client] = [new JsonClient(port), new EtcdClient(port)]
  onTestFinished(() => server.close().then(() => client.close()))
  await json.call('lease/grant', { ID: 5, TTL: 3600 })
  await json.enableUsers()
  const { token } = await json.call('auth/authenticate', {
    name: 'root',
    password: passwordOf('root'),
  })
  const renewals = client.stream(
    'Lease/LeaseKeepAlive',
    ['LeaseKeepAliveRequest', 'LeaseKeepAliveResponse'],
    { token },
  )
  const watches = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'], { token })
  const pass = (minutes: number) => vi.setSystemTime(Date.now() + minutes * 60_000)
  for (let round = 0; round < 3; round++) {
    renewals.send({ ID: 5n })
    await renewals.next()
    pass(4)
    watches.send({ create_request: { key: bytesOf('key') } })
    await watches.next()
    pass(4)
  }
  const root = new JsonClient(port, { authorization: token })
  await root.put('key', '')
  pass(6)
  await expect(root.put('key', '')).rejects.toThrow('invalid auth token')
  for (const stream of [renewals, watches]) stream.cancel()
})
