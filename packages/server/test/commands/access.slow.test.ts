/** `kontiki access`, with a member inside a program. */
import { join } from 'node:path'
import { connectStore, defineMachine, openStore } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'

test('users and passwords change in a cluster with a state machine', async () => {
  const place = new Workplace()
  onTestFinished(() => place.remove())
  const machines = { one: defineMachine({ version: 1, state: () => 0, commands: {} }) }
  const member = { id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true, machines }
  const store = await openStore({ ...member, dataDir: join(place.folder, 'data') })
  onTestFinished(() => store.close())
  await store.ready()
  const servers = store.server.address
  const run = (line: string, password = '') => {
    const env = { KONTIKI_SERVERS: servers, KONTIKI_PASSWORD: 'r', KONTIKI_NEW_PASSWORD: password }
    return place.run(['access', ...line.split(' ')], '', env)
  }
  const change = async (line: string, password?: string) => {
    expect(await run(line, password), line).toMatchObject({ status: 0, stderr: '' })
  }
  const put = (password: string, key = 'shop/1') => {
    const client = connectStore({ servers, login: { user: 'ada', password }, timeoutMs: 60_000 })
    return client
      .put(key, 1)
      .then(
        () => 'ok',
        ({ code }) => code,
      )
      .finally(() => client.close())
  }
  expect((await run('add-user root')).stderr).toContain('KONTIKI_NEW_PASSWORD must contain')
  await change('add-user root', 'r')
  await change('grant-role root root')
  await change('add-user ada', 'first')
  await change('add-role shop')
  await change('grant shop readwrite shop/ --prefix')
  await change('grant-role ada shop')
  await change('enable')
  expect([await put('first'), await put('first', 'other')]).toEqual(['ok', 'permissionDenied'])
  expect(await run('disable')).toMatchObject({ status: 1 })
  expect((await run('list --user root')).stdout.split('\n')).toEqual([
    'access control is on',
    'user ada: shop',
    'user root: root',
    'role shop: readwrite prefix "shop/"',
    '',
  ])
  await change('set-password ada --user root', 'r')
  expect((await run('list --user ada')).stderr).toMatch(/permission/)
  await change('set-password ada --user root', 'second')
  expect([await put('first'), await put('second')]).toEqual(['DENIED', 'ok'])
  await change('revoke shop shop/ --prefix --data-dir data')
  expect(await put('second')).toBe('permissionDenied')
  await change('delete-user ada --data-dir data')
  expect(await put('second')).toBe('DENIED')
}, 180_000)
