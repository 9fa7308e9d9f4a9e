/** A client warns if a server has no room for its watch. */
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
