/** A repair gives an on-disk state machine another host, while calls to its files are pending. */
import { expect, test, vi } from 'vitest'
import type { DiskHost, DiskPort } from '../../src/consensus/state-machine/disk-port.ts'
import { DiskRunner } from '../../src/consensus/state-machine/disk-runner.ts'

function newHost(): DiskHost {
  const host: Partial<DiskHost> = { snapshotIndex: 0, wake: () => {}, fail: vi.fn() }
  return host as DiskHost
}

test('a failed sync stops only the host at which it began', () => {
  const sync = vi.fn<DiskPort['sync']>()
  const port: Partial<DiskPort> = { sync }
  const [first, second] = [newHost(), newHost()]
  const runner = new DiskRunner(1, [])
  runner.open(port as DiskPort, { index: 0, results: [] })
  runner.host = first
  runner.snapshot()

  runner.host = second
  const error = Object.assign(new Error('i/o error'), { code: 'EIO' })
  sync.mock.lastCall?.[1]({ error })
  expect(first.fail).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ cause: error }))
  expect(second.fail).not.toHaveBeenCalled()
})
