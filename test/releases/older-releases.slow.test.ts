/**
 * The current code meets processes that are older than the last release. These run the code of the
 * last release under a lower version number.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { connectStore, KontikiError, openAdmin, openStore } from 'kontiki'
import { lastRelease, releaseVersion, whyReleaseIsTooOld } from 'kontiki/internal/base/versions.js'
import { ClientCore } from 'kontiki/internal/consensus/client/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Program, Workplace } from '../harness/running.ts'
import { waitFor } from '../harness/waiting.ts'
import { installRelease, lastRelease as recordedRelease } from './libraries.ts'

/** The last release works beside this one, and the current code does not. */
const olderRelease = `0.${Number(lastRelease.split('.')[1]) - 1}.0`
const problem = `runs Kontiki ${olderRelease}, which cannot work with ${releaseVersion}`
const remedy = `${problem}; upgrade all members`

function lowerVersion(code: string): string {
  const lowered = code.replace(/(releaseVersion = )["'][^"']+["']/, `$1"${olderRelease}"`)
  expect(lowered).not.toBe(code)
  return lowered
}

/** Starts `members` with the older release. The other names get a port, and do not start. */
async function startOlderCluster(members: readonly string[], others: readonly string[] = []) {
  const processes = await StoreProcesses.onFreePorts([...members, ...others])
  const code = gunzipSync(readFileSync(join(import.meta.dirname, `${lastRelease}.mjs.gz`)))
  const programWith = (name: string, text: string) => {
    writeFileSync(join(processes.folder, name), text)
    return { members, program: [process.execPath, join(processes.folder, name)] }
  }
  const last = programWith('last.mjs', String(code))
  const older = programWith('older.mjs', lowerVersion(String(code)))
  const servers = processes.list(members)
  const store = connectStore({ servers, timeoutMs: 120_000 })
  onTestFinished(async () => {
    await store.close()
    await processes.remove()
  })
  await processes.startAll(older)
  await store.put('key', 1)
  return { processes, servers, store, last, older }
}

/**
 * Reopens a member in this process. Its first requests for a status fail once it has caught up, and
 * so do all later ones with `keepsFailing`.
 */
async function upgradeWithLostStatus(
  processes: StoreProcesses,
  servers: string,
  keepsFailing: boolean,
) {
  const id = await processes.leader()
  await processes.stop(id, 'SIGKILL')
  const { call } = ClientCore.prototype
  const failures: (() => void)[] = []
  let hasCaughtUp = false
  const spy = vi.spyOn(ClientCore.prototype, 'call')
  spy.mockImplementation(function (this: ClientCore, ...given) {
    const [kind, , , done] = given
    if (kind !== 'status' || (hasCaughtUp && !keepsFailing)) return call.apply(this, given)
    const fail = () => done({ error: new KontikiError('TIMEOUT', 'notApplied', 'no answer') })
    if (hasCaughtUp) fail()
    else failures.push(fail)
    return { cancel() {} }
  })
  onTestFinished(() => spy.mockRestore())
  const upgraded = await openStore({ id, servers, dataDir: processes.dataDir(id) })
  onTestFinished(() => upgraded.close())
  upgraded.server.on('error', () => {})
  await waitFor('it has caught up', () => upgraded.server.status().notCurrent === undefined)
  hasCaughtUp = true
  for (const fail of failures) fail()
  return upgraded
}

test('the last release is the newest recorded one', () => {
  expect(lastRelease).toBe(recordedRelease)
})

test.each([
  ['0.2.0', true],
  ['0.9.12', true],
  [lastRelease, false],
  [releaseVersion, false],
  ['0.100.0', false],
  ['1.0.0', false],
])('release %s is too old: %s', (release, isTooOld) => {
  expect(whyReleaseIsTooOld('b', release) !== null).toBe(isTooOld)
})

test('an upgraded member leaves the older majority working, and can go in steps', async () => {
  const { processes, store, last } = await startOlderCluster(['a', 'b', 'c'])
  const id = await processes.leader()
  await processes.stop(id, 'SIGKILL')
  const { status, stderr } = await processes.launch(id).end()
  expect(stderr).toContain(remedy)
  expect(status).toBe(1)
  await store.put('key', 2)

  await processes.start(id, last)
  await processes.stop(id === 'a' ? 'b' : 'a')
  await store.put('key', 3)
  expect(await store.get('key')).toMatchObject({ value: 3, version: 3 })
})

test('ready() of an upgraded member rejects, so that a deploy does not go on', async () => {
  const { processes, servers } = await startOlderCluster(['a', 'b', 'c'])
  const id = await processes.leader()
  await processes.stop(id, 'SIGKILL')
  const upgraded = await openStore({ id, servers, dataDir: processes.dataDir(id) })
  onTestFinished(() => upgraded.close())
  const failure = new Promise((resolve) => upgraded.server.on('error', resolve))
  await expect(upgraded.ready({ timeoutMs: 120_000 })).rejects.toThrow(remedy)
  expect(await failure).toMatchObject({ code: 'OTHER_VERSION' })
})

test.each(['store', 'server'])('ready() of a %s waits for a lost status', async (kind) => {
  const { processes, servers } = await startOlderCluster(['a', 'b', 'c'])
  const upgraded = await upgradeWithLostStatus(processes, servers, false)
  const waiting = kind === 'store' ? upgraded : upgraded.server
  await expect(waiting.ready({ timeoutMs: 120_000 })).rejects.toThrow(remedy)
})

test('ready() resolves beside the last release, even if no status can be read', async () => {
  const { processes, servers, last } = await startOlderCluster(['a', 'b', 'c'])
  await Promise.all(['a', 'b', 'c'].map((id) => processes.stop(id)))
  await processes.startAll(last)
  const upgraded = await upgradeWithLostStatus(processes, servers, true)
  await upgraded.ready({ timeoutMs: 120_000 })
  expect(await upgraded.get('key')).toMatchObject({ value: 1 })
})

test('a new server does not become a voter of an older cluster', async () => {
  const { processes, servers, store } = await startOlderCluster(['a'], ['b'])
  const joining = await processes.start('b', { members: ['a'] })
  const admin = openAdmin({ servers })
  onTestFinished(() => admin.close())
  const adding = admin.addServer('b', processes.addresses.b as string, { timeoutMs: 120_000 })
  adding.catch(() => {})
  expect((await joining.end()).stderr).toContain(remedy)
  await store.put('key', 2)
})

test('an upgraded majority refuses an older member until it is upgraded too', async () => {
  const { processes, store, older } = await startOlderCluster(['a', 'b', 'c'])
  await Promise.all(['a', 'b', 'c'].map((id) => processes.stop(id)))
  const upgraded = await Promise.all([processes.start('a'), processes.start('b')])
  await store.put('key', 2)
  const forgotten = await processes.start('c', older)
  for (const one of [...upgraded, forgotten]) {
    await waitFor('the refusal is logged', () => one.stderr.includes(`member c ${remedy}`))
  }
  await store.put('key', 3)

  await processes.stop('c')
  await processes.start('c')
  await processes.stop('a')
  await store.put('key', 4)
  expect(await store.get('key')).toMatchObject({ value: 4, version: 4 })
})

test('a worker does not attach to the member of an older process', async () => {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const library = installRelease()
  const versions = join(library, 'packages/kontiki/dist/base/bundle.js')
  writeFileSync(versions, lowerVersion(readFileSync(versions, 'utf8')))
  const code = `
    import { openStore } from 'kontiki'
    const store = await openStore({ dataDir: process.argv[1] })
    for (let count = 1; ; count++) console.error('count', await store.increment('count'))`
  const command = [process.execPath, '--input-type=module', '-e', code, workplace.folder]
  const holder = new Program(command, { cwd: library })
  onTestFinished(async () => void (await holder.kill()))
  await holder.says(/^count 1$/)

  await expect(openStore({ dataDir: workplace.folder })).rejects.toMatchObject({
    code: 'OTHER_VERSION',
    message: expect.stringContaining(remedy),
  })
  await holder.says(new RegExp(`^count ${holder.errors.length + 10}$`))
})
