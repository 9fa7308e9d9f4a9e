/** Backups of a running server, as a stream of bytes and as a file. */
import { createHash } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import type { BackupHeader } from '../../src/api/open-client/backup.ts'
import { saveBackup } from '../../src/api/open-client/save-backup.ts'
import { type Admin, defineMachine, openAdmin, openServer } from '../../src/index.ts'

const notes = defineMachine({
  version: 1,
  state: () => [] as string[],
  commands: { add: (state, note: string) => state.push(note) },
  queries: {},
})

const closing: (() => Promise<void>)[] = []

afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close()
})

async function openNotes() {
  const servers = { a: '127.0.0.1:0' }
  const server = await openServer({ id: 'a', servers, storage: 'memory', machine: notes })
  closing.push(() => server.close())
  await server.ready()
  const admin: Admin = openAdmin({ servers: server.address })
  closing.push(() => admin.close())
  return { server, admin }
}

test('a backup has all completed changes, and ends with a checksum', async () => {
  const { server, admin } = await openNotes()
  await Promise.all(['one', 'two', 'three'].map((note) => server.commands.add(note)))
  const parts: Uint8Array[] = []
  for await (const part of admin.backup()) parts.push(part)
  const bytes = Buffer.concat(parts)
  expect(bytes.length % 512).toBe(32)
  const [content, hash] = [bytes.subarray(0, -32), bytes.subarray(-32)]
  expect(createHash('sha256').update(content).digest()).toEqual(hash)
  const end = content.indexOf('\n') + 1
  const header = JSON.parse(content.subarray(0, end).toString()) as BackupHeader
  expect(header).toMatchObject({ format: 'kontiki backup 1', server: 'a', isStore: false })
  const snapshot = content.subarray(end, end + header.size).toString()
  for (const note of ['one', 'two', 'three']) expect(snapshot).toContain(`"${note}"`)
})

test('a file is replaced only by a complete backup, and only if it is one', async () => {
  const { server, admin } = await openNotes()
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-backup-'))
  closing.push(async () => rmSync(folder, { recursive: true }))
  const file = join(folder, 'notes.backup')
  await admin.backup(file)
  const first = readFileSync(file)
  await server.commands.add('later')
  const fail = () => JSON.parse('interrupted')
  await expect(admin.backup(file, { onProgress: fail })).rejects.toThrow('interrupted')
  expect([readdirSync(folder), readFileSync(file)]).toEqual([['notes.backup'], first])
  await admin.backup(file)
  expect(readFileSync(file, 'latin1')).toContain('"later"')
  writeFileSync(file, 'notes')
  await expect(admin.backup(file)).rejects.toMatchObject({ code: 'REFUSED' })
})

test('a backup to a file may begin while the last one to that file still runs', async () => {
  const { admin } = await openNotes()
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-backups-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'backup')
  async function* overtaken() {
    await admin.backup(file)
    yield* admin.backup()
  }
  await saveBackup(file, overtaken())
  expect(readdirSync(folder)).toEqual(['backup'])
})

test('a backup continues when the server takes a newer snapshot', async () => {
  const { server, admin } = await openNotes()
  // The snapshot has several parts.
  for (const letter of 'abcd') await server.commands.add(letter.repeat(200_000))
  const progress: number[] = []
  const backup = admin.backup({ onProgress: (bytes) => progress.push(bytes) })
  const parts: Uint8Array[] = []
  for await (const part of backup) {
    parts.push(part)
    if (parts.length !== 2) continue
    await server.commands.add('later')
    await admin.takeSnapshot(server.address)
  }
  expect(progress.length).toBeGreaterThan(2)
  const text = Buffer.concat(parts).toString('latin1')
  expect([text.includes('ddd'), text.includes('later')]).toEqual([true, false])
})

test('several backups run at once, each with its own snapshot', async () => {
  const { server, admin } = await openNotes()
  // Each snapshot has several parts.
  for (const letter of 'abcd') await server.commands.add(letter.repeat(200_000))
  const backups: AsyncIterable<Uint8Array>[] = []
  for (let i = 0; i < 4; i++) {
    await server.commands.add(`note ${i}`)
    const backup = admin.backup()
    await backup[Symbol.asyncIterator]().next()
    backups.push(backup)
  }
  const lastNotes = backups.map(async (backup) => {
    const parts: Uint8Array[] = []
    for await (const part of backup) parts.push(part)
    const text = Buffer.concat(parts).toString('latin1')
    return text.match(/note \d/g)?.at(-1)
  })
  expect(await Promise.all(lastNotes)).toEqual(['note 0', 'note 1', 'note 2', 'note 3'])
})

test('a backup waits for a server whose snapshot lacks completed changes', async () => {
  const { server, admin } = await openNotes()
  await server.commands.add('early')
  const old = await admin.takeSnapshot(server.address)
  await server.commands.add('completed')
  // The answer of a follower that is behind.
  vi.spyOn(admin, 'takeSnapshot').mockResolvedValueOnce(old)
  const parts: Uint8Array[] = []
  for await (const part of admin.backup()) parts.push(part)
  expect(Buffer.concat(parts).toString('latin1')).toContain('"completed"')
})
