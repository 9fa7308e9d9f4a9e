/** A server's data is private to its user: the modes of its directory and files. */
import { chmodSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { modesOf } from '../../../../test/harness/file-modes.ts'
import { openAdmin } from '../../src/index.ts'
import { Cluster } from './servers.ts'

test('only its user can read a server’s data, and an open directory is closed', async () => {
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

    // Other files do not count: the directory can be the folder of a project.
    const mode = (): string => (statSync(directory).mode & 0o7777).toString(8)
    chmodSync(directory, 0o2775)
    for (const name of ['README', 'machines.js', 'snapshot-tests.js']) {
      writeFileSync(join(directory, name), '', { mode: 0o644 })
    }
    await cluster.open('a')
    await cluster.close('a')
    expect(mode()).toBe('2775')

    // As after a copy that has not kept the modes. The group keeps its rights, for `fsGroup`.
    for (const name of readdirSync(directory)) chmodSync(join(directory, name), 0o664)
    const server = await cluster.open('a')
    expect(mode()).toBe('2770')
    expect(await server.query({ what: 'value' })).toBe(1)
  } finally {
    await cluster.end()
  }
})
