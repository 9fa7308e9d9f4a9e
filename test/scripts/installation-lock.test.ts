/** The lock with which parallel test files share an installation. */
import { mkdirSync, mkdtempSync, rmSync, statSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { withLock } from '../rigs/process-lock.ts'

function lockPath(): string {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-lock-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return join(folder, 'lock')
}

test('a lock stays fresh during an installation of ten minutes', async () => {
  vi.useFakeTimers({ toFake: ['Date', 'setInterval', 'clearInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  const lock = lockPath()
  const ageMs = await withLock(lock, async () => {
    vi.advanceTimersByTime(600_000)
    return Date.now() - statSync(lock).mtimeMs
  })
  expect(ageMs).toBeLessThan(10_000)
})

test('the lock of a killed process is taken over after a minute', async () => {
  const lock = lockPath()
  mkdirSync(lock)
  const lastRenewal = new Date(Date.now() - 61_000)
  utimesSync(lock, lastRenewal, lastRenewal)
  expect(await withLock(lock, async () => 'installed')).toBe('installed')
})
