/** A server's data is private to its user: the modes of its directory and files, and a warning. */
import { chmodSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { modesOf } from '../../../../test/harness/file-modes.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openAdmin } from '../../src/index.ts'
import { warningsOf } from './identities.ts'
import { Cluster } from './servers.ts'

test('only its user can read a server’s data, and an open directory is reported', async () => {
  const umask = process.umask(0o022)
  onTestFinished(() => void process.umask(umask))
  const cluster = await Cluster.start(1)
  try {
    const directory = join(cluster.directory, 'a')
    const admin = openAdmin({ servers: cluster.addresses })
    await cluster.running.get('a')?.propose({ add: 1 })
    await admin.takeSnapshot(cluster.addresses.a as string)
    await admin.close()
    const names = readdirSync(directory).join()
    for (const kind of ['.snap', '.log', 'reserve', 'lock.', 'cluster.json', 'starts.json']) {
      expect(names).toContain(kind)
    }
    expect(modesOf(directory)).toEqual(['700', ['600']])
    await cluster.close('a')

    // As earlier versions have left it.
    chmodSync(directory, 0o755)
    for (const name of readdirSync(directory)) chmodSync(join(directory, name), 0o644)
    const warnings = warningsOf(await cluster.open('a'))
    await waitFor('the warning', () => warnings.length > 0)
    expect(warnings).toEqual([
      `DATA_READABLE every user of this machine can read the data directory ${directory}; ` +
        `run: chmod -R go= ${directory}`,
    ])
  } finally {
    await cluster.end()
  }
})
