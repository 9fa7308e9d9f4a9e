/** A file that a repair quarantines must not return under its old name after a power failure. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import { quarantineSnapshots } from '../../src/consensus/storage/index.ts'
import { traced } from './traced.ts'

test('each new name is synced before the next file is quarantined', () => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-quarantine-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const names = ['snapshot-0000000000000007.snap', 'snapshot-0000000000000009.snap']
  for (const name of names) writeFileSync(join(directory, name), '')
  const { system, calls } = traced(directory)
  quarantineSnapshots(new NodeDisk(directory, { system }))
  expect(calls.slice(-4)).toEqual(
    names.flatMap((name) => [`rename ${name} damaged-${name}`, 'fsync .']),
  )
})
