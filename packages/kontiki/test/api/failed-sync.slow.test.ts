/** On-disk state machines whose sync has failed, or that a repair has closed, in real servers. */
import { cpSync, existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { bytesOf, Notebook, textOf } from '../../../../test/harness/notebook.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { Replica } from '../../src/consensus/replica/index.ts'
import { StorageError } from '../../src/consensus/storage/index.ts'
import { defineDiskMachine, openServer } from '../../src/index.ts'
import { Places } from './places.ts'

const errorWith = (code: string): Error => Object.assign(new Error(code), { code })

async function open(places: Places, id: string, elsewhere?: string) {
  const opened: Notebook[] = []
  const machine = defineDiskMachine({
    version: 1,
    open: (directory) => opened[opened.push(new Notebook(elsewhere ?? directory)) - 1] as Notebook,
  })
  const server = places.kept(await openServer({ ...places.settings(id), machine }))
  const events: string[] = []
  server.on('warning', ({ code, text }) => events.push(`${code} ${text}`))
  server.on('error', ({ message }) => events.push(`error ${message}`))
  return {
    server,
    files: opened[0] as Notebook,
    marker: join(places.settings(id).dataDir, 'machines/sync.failed'),
    reports: (pattern: RegExp) => waitFor(`${pattern}`, () => events.some((e) => pattern.test(e))),
    isRestored: () => opened.some(({ calls }) => calls.includes('restore')),
    notes: async () => textOf(await server.query(bytesOf(''))),
  }
}

/** Starts the servers, and stores a note. Returns the last server. */
async function start(...ids: string[]) {
  const places = await Places.of(...ids)
  const members = await Promise.all(ids.map((id) => open(places, id)))
  const member = members.at(-1) as (typeof members)[number]
  await member.server.propose(bytesOf('one'))
  await member.notes()
  const takeSnapshot = (): void => {
    const admin = places.admin()
    admin.takeSnapshot(member.server.address).catch(() => {})
  }
  return { places, member, takeSnapshot }
}

async function restartAfterFailedSync(code: string, ...ids: string[]) {
  const { places, member, takeSnapshot } = await start(...ids)
  member.files.before = (call) => call === 'sync' && Promise.reject(errorWith(code))
  takeSnapshot()
  await member.reports(/^error .* failed to sync/)
  await member.server.close()
  return open(places, ids.at(-1) as string)
}

test('after a failed sync, the next start fetches a copy', async () => {
  const again = await restartAfterFailedSync('EIO', 'a', 'b', 'c')
  await again.reports(/^REPAIRED .* failed sync/)
  expect([again.isRestored(), existsSync(again.marker)]).toEqual([true, false])
  expect(await again.notes()).toBe('one')
})

test('a state that is kept outside of its directory is restored too', async () => {
  const { places, member, takeSnapshot } = await start('a', 'b', 'c')
  member.files.before = (call) => call === 'sync' && Promise.reject(errorWith('EIO'))
  takeSnapshot()
  await member.reports(/^error .* failed to sync/)
  await member.server.close()
  const { dataDir } = places.settings('c')
  cpSync(join(dataDir, 'machines/main'), `${dataDir}-elsewhere`, { recursive: true })
  const again = await open(places, 'c', `${dataDir}-elsewhere`)
  await again.reports(/^REPAIRED .* failed sync/)
  expect(again.isRestored()).toBe(true)
})

test('a lone member refuses to start, until its marker is deleted', async () => {
  const { places, member, takeSnapshot } = await start('a')
  member.files.before = (call) => call === 'sync' && Promise.reject(errorWith('EIO'))
  takeSnapshot()
  await member.reports(/^error .* failed to sync/)
  await member.server.close()
  await expect(open(places, 'a')).rejects.toThrow(/failed sync .*delete .*sync.failed/)
  rmSync(member.marker)
  expect(await (await open(places, 'a')).notes()).toBe('one')
})

test('an error that is not that of a disk costs no copy', async () => {
  const again = await restartAfterFailedSync('EMFILE', 'a', 'b', 'c')
  expect(await again.notes()).toBe('one')
  expect(again.isRestored()).toBe(false)
})

test.each(['during', 'after'])('a sync that fails %s a rebuild is repaired', async (when) => {
  const starts = vi.spyOn(Replica.prototype, 'start')
  onTestFinished(() => starts.mockRestore())
  const { member, takeSnapshot } = await start('a', 'b', 'c')
  const failSync = await new Promise<(error: Error) => void>((resolve) => {
    member.files.before = (call) => call === 'sync' && new Promise((_, reject) => resolve(reject))
    takeSnapshot()
  })
  const replica = (starts.mock.contexts as Replica[]).findLast(({ state }) => state.id === 'c')
  replica?.fail(new StorageError('CORRUPT', 'a record is damaged', 'segment-0000000001.log'))
  if (when === 'after') await member.reports(/^REPAIRED/)
  failSync(errorWith('EIO'))
  await member.reports(/failed sync/)
  await waitFor('a copy', member.isRestored)
  expect(await member.notes()).toBe('one')
})

test('the status does not describe files that a repair has closed', async () => {
  const { member } = await start('a', 'b', 'c')
  const endClosing = await new Promise<() => void>((resolve) => {
    Object.assign(member.files, {
      check() {
        throw errorWith('CORRUPT')
      },
      close: () => new Promise<void>((end) => resolve(end)),
    })
  })
  const describe = vi.spyOn(member.files, 'describe')
  member.server.status()
  endClosing()
  expect(describe).not.toHaveBeenCalled()
})
