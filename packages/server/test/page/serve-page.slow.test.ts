/** `kontiki serve --page`: one server streams what all servers of the cluster do. */

import { statSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { pageAddress } from '../../../../test/harness/page-address.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { Store } from '../store.ts'

let store: Store
beforeEach(async () => {
  store = await Store.make()
})
afterEach(() => store.remove())

interface Report {
  readonly server: string
  readonly changed: Readonly<Record<string, unknown>>
}

test('shows elections, commands, and stopped and moved servers of the whole cluster', async () => {
  const [first] = await Promise.all([
    store.start('a', '--page'),
    store.start('b'),
    store.start('c'),
  ])
  const url = await pageAddress(first, store.workplace.folder)
  const { origin, hash } = new URL(url)
  const stream = { text: '' }
  const request = get(`${origin}/events?token=${hash.replace('#cluster=', '')}`, (response) => {
    response.setEncoding('utf8').on('data', (more: string) => {
      stream.text += more
    })
  })
  request.on('error', () => {})
  const reports = (): Report[] => {
    return [...stream.text.matchAll(/^id: .*\ndata: (.*)$/gm)].flatMap(([, json = '']) => {
      return JSON.parse(json) as Report[]
    })
  }
  const hasReported = (server: string, name: string, value: unknown): boolean =>
    reports().some((report) => report.server === server && report.changed[name] === value)

  const leader = await store.leader()
  await waitFor('the page knows the leader', () => hasReported(leader, 'role', 'leader'))
  expect(stream.text).toContain('event: start\ndata: ["a","b","c"]\n\n')
  await store.run(['kv', 'put', 'city', 'Zürich'])
  await waitFor('the page shows the command', () =>
    stream.text.includes('"text":"put city Zürich"'),
  )
  await store.kill('c')
  await waitFor('the page shows the end of c', () => hasReported('c', 'status', 'stopped'))

  const [port] = await freePorts(1)
  const moved = `127.0.0.1:${port}`
  const before = reports().length
  await store.start('c', '--servers', store.list.replace(/c=.*/, `c=${moved}`))
  await store.runUntil(['member', 'update', 'c', moved], ({ status }) => status === 0)
  await waitFor('the page finds c at its new address', () => {
    const later = reports().slice(before)
    return later.some(({ server, changed }) => server === 'c' && changed.status === 'running')
  })
  request.destroy()
})

test('the log has no token, and the token of the stream opens nothing else', async () => {
  const [run] = await Promise.all([store.start('a', '--page'), store.start('b'), store.start('c')])
  const full = await pageAddress(run, store.workplace.folder)
  const file = join(store.workplace.folder, 'data-a/page-url')
  expect(statSync(file).mode & 0o777).toBe(0o600)
  await store.runUntil(['kv', 'put', 'k', 'v'], ({ status }) => status === 0)
  const place = { key: btoa('k'), prefix: '', from: '', skip: 0, after: 0, to: 'b' }
  const body = JSON.stringify({
    ...place,
    value: '',
    revision: 0,
    modRevision: 1,
    createRevision: 1,
  })
  const statusOf = async (url: string, name: string): Promise<number> => {
    const address = url.replace('#cluster', `console/${name}?token`)
    return (await fetch(address, { method: 'POST', body })).status
  }
  const limited = await (await fetch(full.replace('#cluster', 'limited-token?token'))).text()
  const ofStream = full.replace(/\w+$/, limited.trim())
  for (const name of 'health transfer keys key leases locks tasks put delete backup'.split(' ')) {
    expect([name, await statusOf(ofStream, name)]).toEqual([name, 401])
  }
  await waitFor('a shows its keys', async () => (await statusOf(full, 'keys')) === 200)
  const stream = await fetch(ofStream.replace('#cluster', 'events?token'))
  expect(stream.status).toBe(200)
  await stream.body?.cancel()
  expect(run.stderr).not.toMatch(/[\da-f]{32}/)
})
