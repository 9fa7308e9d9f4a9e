/** The size of a state machine in memory, and what its measurement costs. */
import { expect, test } from 'vitest'
import type { ApplyContext } from '../../src/consensus/state-machine/index.ts'
import { withStateSize } from '../../src/store/open-store/state-size.ts'

/** The state is the last command. */
function open() {
  const inner = { state: new Uint8Array(0) as Uint8Array, snapshots: 0 }
  const machine = withStateSize({
    apply: (command) => {
      inner.state = command
      return command
    },
    query: () => inner.state,
    snapshot: () => {
      inner.snapshots += 1
      if (inner.state.length === 13) throw new TypeError('the state cannot be encoded')
      return [inner.state]
    },
    restore: (chunks) => {
      inner.state = Buffer.concat([...chunks])
    },
  })
  const set = (length: number) => machine.apply(new Uint8Array(length), {} as ApplyContext)
  return { inner, machine, set }
}

test('a small state is measured again only after commands', () => {
  const { inner, machine, set } = open()
  set(100)
  expect([machine.describe?.(), machine.describe?.()]).toEqual(Array(2).fill({ stateBytes: 100 }))
  expect(inner.snapshots).toBe(1)
  set(7)
  expect(machine.describe?.()).toEqual({ stateBytes: 7 })
})

test('a large state is encoded once, and then has the size of its last snapshot', () => {
  const { inner, machine, set } = open()
  for (const length of [1e6, 2e6]) {
    set(length)
    expect(machine.describe?.()).toEqual({})
  }
  expect(inner.snapshots).toBe(1)
  const chunks = [...machine.snapshot()]
  expect(machine.describe?.()).toEqual({ snapshotBytes: 2e6 })
  const other = open()
  other.machine.restore(chunks)
  expect([other.machine.describe?.(), other.inner.snapshots]).toEqual([{ snapshotBytes: 2e6 }, 0])
})

test('a state that cannot be encoded has no size', () => {
  const { machine, set } = open()
  set(13)
  expect(machine.describe?.()).toEqual({})
})
