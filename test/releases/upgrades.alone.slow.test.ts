/**
 * The current code in one cluster with other programs: the last release, and later
 * releases, which are made from the current code by raising its versions.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import { StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin, openClient } from 'kontiki'
import { releaseVersion } from 'kontiki/internal/base/versions.js'
import { expect, onTestFinished, test } from 'vitest'
import { type Program, runNode, Workplace } from '../harness/running.ts'
import { waitFor } from '../harness/waiting.ts'

const root = join(import.meta.dirname, '../..')
const { bundle } = (await import(join(root, 'scripts/bundle.mjs'))) as {
  bundle(): Promise<string>
}

const patient = { timeout: 600_000 }

test('from the last release, with a rollback, no write fails', patient, async () => {
  const command = [join(root, 'test/rigs/rolling-upgrade.mjs'), '--json']
  // The exit status also depends on the speed of the machine.
  const { stdout, stderr } = await runNode(command)
  expect(stderr).toBe('')
  const { written, failed, applied } = JSON.parse(stdout)
  expect(written).toBeGreaterThan(1000)
  expect({ failed, applied }).toEqual({ failed: [], applied: written })
})

/** Starts a and b. In the program `later`, the number that follows the pattern is 99. */
async function startCluster(raised: RegExp) {
  const workplace = new Workplace()
  const later = join(workplace.folder, 'later.mjs')
  const text = (await bundle()).replace(/(releaseVersion = )"[^"]+"/, '$1"99.0.0"')
  expect(raised.test(text)).toBe(true)
  writeFileSync(later, text.replace(raised, '99'))
  const processes = await StoreProcesses.onFreePorts(['a', 'b'], workplace.folder)
  const [servers, b = ''] = [processes.list(), processes.addresses.b]
  const store = connectStore({ servers, timeoutMs: 120_000 })
  const [admin, client] = [openAdmin({ servers }), openClient({ servers })]
  onTestFinished(async () => {
    await Promise.all([store, admin, client].map((one) => one.close()))
    await processes.remove()
    workplace.remove()
  })
  const run = async (id: string, program: string): Promise<Program> => {
    await processes.stop(id, 'SIGKILL')
    return processes.launch(id, { program: [process.execPath, program] })
  }
  const statusShows = (...lines: readonly (string | RegExp)[]) =>
    waitFor('the status', async () => {
      const { stdout } = await workplace.run(['status', '--servers', servers])
      for (const line of lines) expect(stdout).toMatch(line)
      return true
    })
  const snapshotOfB = () => waitFor('a snapshot', () => admin.takeSnapshot(b))
  const [first] = await Promise.all([run('a', kontikiPath), run('b', kontikiPath)])
  await store.put('key', 1)
  return { later, first, store, client, run, statusShows, snapshotOfB }
}

test('a release with new rules can be taken back until all members have it', patient, async () => {
  const rules = /(?<=storeFeatures = \{\s*version: )\d+/
  const { later, store, client, run, statusShows, snapshotOfB } = await startCluster(rules)
  await run('b', later)
  await store.put('key', 2)
  await statusShows(
    `different releases: a has ${releaseVersion}, b has 99.0.0`,
    'version 99 of the state machine is not active',
  )
  await snapshotOfB()
  await run('b', kontikiPath)
  await store.put('key', 3)
  await Promise.all([run('a', later), run('b', later)])
  await waitFor('the new rules are active', async () => {
    return (await client.status()).every(({ status }) => status?.features?.active?.version === 99)
  })
  await snapshotOfB()
  const outdated = await (await run('b', kontikiPath)).end()
  expect(outdated.stderr).toContain('this program does not have version 99')
  expect(outdated.status).toBe(1)
  await run('b', later)
  expect(await store.get('key')).toMatchObject({ value: 3, version: 3 })
})

test('another protocol is reported in both logs and in the status', patient, async () => {
  const { later, first, store, run, statusShows } = await startCluster(/(?<=protocolVersion = )\d+/)
  const second = await run('b', later)
  await first.says(/rejected server b: b uses version 99 of the protocol/)
  await second.says(/cannot connect to server a: b uses version 99 of the protocol/)
  await statusShows(/^a: .*version 99/m, /^b: .*version 99/m)
  await run('b', kontikiPath)
  await store.put('key', 2)
})
