/** The recipe that forwards a channel as server-sent events. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { root } from '../../../../test/tidy/tree.ts'
import { connectStore, openStore, type Store } from '../../src/index.ts'

/** The recipe is JavaScript, without types. */
const { streamEvents } = await import(join(root, 'examples/recipes/event-stream.mjs'))

async function startInstance(store: Store) {
  const server = createServer((request, response) => {
    return streamEvents(store.channel('c'), request, response, { renewalMs: 20 })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const crash = (): void => server.close().closeAllConnections()
  onTestFinished(crash)
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, crash }
}

/** Keeps the last id and the events, as `EventSource` does. */
class Browser {
  lastId = ''
  readonly events: string[] = []

  /** Resolves when the stream has ended or is broken. */
  async read(url: string): Promise<void> {
    const headers = this.lastId === '' ? {} : { 'last-event-id': this.lastId }
    const { body } = await fetch(url, { headers })
    let rest = ''
    try {
      for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
        const blocks = (rest + text).split('\n\n')
        rest = blocks.pop() ?? ''
        for (const block of blocks) {
          this.lastId = /^id: (.*)/m.exec(block)?.[1] ?? this.lastId
          this.events.push(...(/^(?:event|data): (.*)/m.exec(block)?.slice(1) ?? []))
        }
      }
    } catch (error) {
      expect(String(error)).toContain('terminated')
    }
  }
}

test.each(['member', 'client'])('a quiet browser resumes after it has lost a %s', async (kind) => {
  const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const member = await openStore({ ...alone, historyMs: 5000, timeoutMs: 60_000 })
  const client = connectStore({ servers: member.server.address, timeoutMs: 60_000 })
  onTestFinished(() => client.close().then(() => member.close()))
  const first = await startInstance(kind === 'member' ? member : client)
  const second = await startInstance(kind === 'member' ? client : member)
  const browser = new Browser()
  const reading = browser.read(first.url)
  await waitFor('the first id', () => browser.lastId !== '')
  const { id } = await member.channel('c').publish('welcome')
  await waitFor('the message to leave the history', async () => {
    await member.put('other', 1)
    return Number(member.server.status().machine.compactRevision) > Number(id) + 1
  })
  // A client learns a newer position only from the compaction, and then has to send it.
  const compactRevision = Number(member.server.status().machine.compactRevision)
  await waitFor('a newer id', () => Number(browser.lastId) >= compactRevision)
  first.crash()
  await reading
  await member.channel('c').publish('missed')
  void browser.read(second.url)
  await waitFor('two events', () => browser.events.length === 2)
  expect(browser.events).toEqual(['"welcome"', '"missed"'])

  const away = Object.assign(new Browser(), { lastId: id })
  await away.read(second.url)
  expect(away.events).toEqual(['reset'])
  expect(Number(away.lastId)).toBeGreaterThan(Number(id))
})
