/** Closing a large deleted file takes seconds, so it must not happen on the event loop. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import {
  type FileSystem,
  NodeReadFile,
  NodeTemporaryFile,
} from '../../src/cluster/disk/node-file.ts'

test('large snapshots are closed in the thread pool, by writer and reader', async () => {
  const folder = fs.mkdtempSync(join(tmpdir(), 'kontiki-large-'))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  const [close, closeSync] = [vi.fn(fs.close), vi.fn(fs.closeSync)]
  const system = { ...fs, close, closeSync } as unknown as FileSystem
  const path = join(folder, 'snapshot.tmp')
  const writer = new NodeTemporaryFile(system, path, String, (change) => change())
  await new Promise((resolve) => writer.write([Uint8Array.of(1)], 2 ** 26, resolve))
  const reader = new NodeReadFile(system, path)
  writer.close()
  reader.close()
  await waitFor('both', () => close.mock.calls.length + closeSync.mock.calls.length === 2)
  expect(closeSync).not.toHaveBeenCalled()
})
