/** Subscribers and members of the last release and of the current code work with each other. */
import { expect, onTestFinished, test } from 'vitest'
import { alias, directory, kontiki } from '../harness/built-stores.ts'
import { takeMessages } from '../harness/channels.ts'
import { waitFor } from '../harness/waiting.ts'
import { loadRelease } from './libraries.ts'

test.each([
  { member: 'old', program: 'client' },
  { member: 'old', program: 'worker' },
  { member: 'new', program: 'client' },
  { member: 'new', program: 'worker' },
])('a $program of the other release uses a member that is $member', async (row) => {
  const old = (await loadRelease()).kontiki as typeof kontiki
  const [ofMember, ofProgram] = row.member === 'old' ? [old, kontiki] : [kontiki, old]
  const dataDir = directory()
  const settings = { id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true, timeoutMs: 60_000 }
  const member = await ofMember.openStore({ ...settings, dataDir })
  onTestFinished(() => member.close())
  const store =
    row.program === 'client'
      ? ofProgram.connectStore({ servers: member.server.address, timeoutMs: 60_000 })
      : await ofProgram.openStore({ ...settings, dataDir: alias(dataDir) })
  onTestFinished(() => store.close())

  const ids = [await store.channel('board').currentId()]
  ids.unshift((await member.channel('board').publish('one')).id)
  const subscribers = ids.map((after, at) => {
    return takeMessages(at + 1, store.channel('board').subscribe({ after }))
  })
  const done: unknown[] = []
  store
    .queue('mails')
    .work((input) => done.push(input))
    .catch(() => {})
  for (let round = 0; round < 5; round++) {
    const left = new AbortController()
    const fromRevision = (await store.put('other', round)).revision
    const ended = store.watch('quiet', { fromRevision, signal: left.signal }).next()
    await store.get('quiet')
    left.abort(new Error('left'))
    await expect(ended).rejects.toThrow('left')
  }
  await member.channel('board').publish('two')
  expect(await Promise.all(subscribers)).toEqual([['two'], ['one', 'two']])
  await store.lock('invoice', () => member.queue('mails').add('mail'))
  await waitFor('the job', () => done.length === 1)
})
