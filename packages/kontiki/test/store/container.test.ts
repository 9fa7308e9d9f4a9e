/** The quota that fits into a container, and the warning if it does not. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openStore } from '../../src/index.ts'
import { StoreMachine, StoreUpkeep } from '../../src/store/machine/index.ts'
import {
  defaultQuotaBytes,
  legacyQuotaBytes,
  memoryProblem,
} from '../../src/store/open-store/memory.ts'

const mebi = 2 ** 20

test.each([
  [184, 8],
  [256, 32],
  [400, 80],
  [640, 160],
  [2048, 512],
  [65536, 2048],
])('with %i MiB, the default quota is %i MiB, and fits', (memory, quota) => {
  expect(defaultQuotaBytes(memory * mebi)).toBe(quota * mebi)
  expect(memoryProblem(quota * mebi, memory * mebi)).toBeNull()
})

test('the warning names a quota that fits', () => {
  expect(memoryProblem(64 * mebi, 256 * mebi)).toMatch(/need 352 MiB.*lower the quota to 32 MiB$/)
})

test('a container that is too small is reported at the start, and the store works', async () => {
  const limit = vi.spyOn(process, 'constrainedMemory').mockReturnValue(128 * mebi)
  onTestFinished(() => limit.mockRestore())
  const store = await openStore({ id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' })
  onTestFinished(() => store.close())
  const warning = await new Promise((resolve) => {
    store.server.on('warning', ({ code, text }) => code === 'LOW_MEMORY' && resolve(text))
  })
  expect(warning).toMatch(/has 128 MiB.*need 184 MiB.*raise the limit of the container$/)
  await waitFor('the quota', () => store.server.status().machine.quotaBytes === 8 * mebi)
})

test('a store keeps the larger default quota of an earlier release', () => {
  const machine = new StoreMachine()
  const upkeep = new StoreUpkeep(machine, Infinity, 32 * mebi, 0, legacyQuotaBytes(256 * mebi))
  expect(upkeep.tick(0, true)).toEqual([{ kind: 'setQuota', quotaBytes: 32 * mebi }])
  machine.execute({ kind: 'setQuota', quotaBytes: 64 * mebi }, 1)
  expect(upkeep.tick(250, true)).toEqual([])
})
