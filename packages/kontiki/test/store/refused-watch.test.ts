/** A server and its client warn if the server has no room for a watch. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, openStore } from '../../src/index.ts'

test('a worker beyond watchesMax causes a warning', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const member = await openStore({ ...alone, service: { watchesMax: 1 } })
  const client = connectStore({ servers: member.server.address })
  onTestFinished(() => client.close().then(() => member.close()))
  for (const name of ['a', 'b']) void client.queue(name).work(() => {})
  const find = () => warn.mock.calls.find(([text]) => `${text}`.includes('raise watchesMax'))
  expect((await waitFor('the warning', find))[1]).toMatchObject({ code: 'KONTIKI_WATCH_REFUSED' })
})

test('a member warns once when it refuses subscriptions', async () => {
  const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const member = await openStore({ ...alone, service: { watchesMax: 1 } })
  const client = connectStore({ servers: member.server.address, timeoutMs: 60_000 })
  onTestFinished(() => client.close().then(() => member.close()))
  const codes: string[] = []
  member.server.on('warning', ({ code }) => codes.push(code))
  const next = (name: string) => client.channel(name).subscribe().next()
  next('first').catch(() => {})
  await waitFor('the first subscription', () => member.server.status().watchesWaiting === 1)
  await Promise.all(
    ['second', 'third'].map((name) => {
      const message = `subscribe to '${name}': the server has too many watches`
      return expect(next(name)).rejects.toThrow(message)
    }),
  )
  expect(codes.filter((code) => code === 'WATCH_REFUSED')).toHaveLength(1)
})
