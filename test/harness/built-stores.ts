/** Opens stores for the tests of links. A thread needs compiled code, so they use the build. */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { StoreSettings } from '../../packages/kontiki/src/index.ts'

export const library = new URL('../../packages/kontiki/dist/index.js', import.meta.url).href
export const kontiki = (await import(
  library
)) as typeof import('../../packages/kontiki/src/index.ts')
export const storeApi = (await import(
  new URL('../../packages/kontiki/dist/store/open-store/index.js', import.meta.url).href
)) as typeof import('../../packages/kontiki/src/store/open-store/index.ts')

/** A concurrent test passes the `onTestFinished` of its context to the functions of this file. */
export type AtEnd = typeof onTestFinished

export function directory(atEnd: AtEnd = onTestFinished): string {
  const path = mkdtempSync(join(tmpdir(), 'kontiki-link-'))
  atEnd(() => rmSync(path, { recursive: true, force: true, maxRetries: 5 }))
  return path
}

/** Returns another path of a directory. A call with that path reaches the member by its socket. */
export function alias(dataDir: string, atEnd: AtEnd = onTestFinished): string {
  // On Windows, a symbolic link needs a privilege.
  if (process.platform === 'win32') return dataDir.toUpperCase()
  const path = join(directory(atEnd), 'alias')
  symlinkSync(dataDir, path)
  return path
}

export async function open<Value>(
  settings: Partial<StoreSettings<Value>>,
  atEnd: AtEnd = onTestFinished,
) {
  const raft = { electionTimeoutMinMs: 150, electionTimeoutMaxMs: 200, heartbeatIntervalMs: 30 }
  const common = { timeoutMs: 60_000, segmentBytes: 1 << 20, raft }
  const store = await kontiki.openStore({ ...common, ...settings } as StoreSettings<Value>)
  atEnd(() => store.close())
  return store
}
