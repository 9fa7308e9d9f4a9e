/**
 * How the driver reacts to a full disk: what it reports to the core, and when it checks for space.
 */
import { expect, test } from 'vitest'
import type { Space } from '../../src/consensus/ports/index.ts'
import type { DiskSpace } from '../../src/consensus/raft/index.ts'
import { DiskWatch, recheckMs } from '../../src/consensus/replica/disk-watch.ts'

function watching(isFullAtFirst = false) {
  const space = {
    isFull: isFullAtFirst,
    roomBytes: 700,
    changed: (): void => {},
    looks: 0,
    watch: (changed: () => void): void => {
      space.changed = changed
    },
    recheck: (): void => {
      space.looks += 1
    },
  } satisfies Space & { changed: () => void; looks: number }
  const steps: DiskSpace[] = []
  const snapshots: number[] = []
  const clock = { now: 5000 }
  const watch = new DiskWatch(space, {
    now: () => clock.now,
    step: (input) => steps.push(input),
    takeSnapshot: () => snapshots.push(clock.now),
  })
  watch.start()
  return { space, steps, snapshots, clock, watch }
}

const full = { kind: 'diskSpace', isFull: true, roomBytes: 700 }

test('does nothing while there is space', () => {
  const { watch, steps, snapshots, space } = watching()
  expect(watch.recheckAt).toBe(Number.POSITIVE_INFINITY)
  watch.wake()
  expect([steps, snapshots, space.looks]).toEqual([[], [], 0])
})

test('reports a full disk, and checks it once a second until it has space', () => {
  const { watch, steps, space, clock } = watching()
  space.isFull = true
  space.changed()
  expect(steps).toEqual([full])
  expect(watch.recheckAt).toBe(5000 + recheckMs)
  clock.now += recheckMs - 1
  watch.wake()
  expect(space.looks).toBe(0)
  clock.now += 1
  watch.wake()
  expect(space.looks).toBe(1)
  // With the room that is left by now.
  expect(steps).toEqual([full, full])
  space.isFull = false
  space.changed()
  expect(steps.at(-1)).toMatchObject({ isFull: false })
  expect(watch.recheckAt).toBe(Number.POSITIVE_INFINITY)
})

test('reports at once a disk that is full at the start', () => {
  expect(watching(true).steps).toEqual([full])
})

test('takes a snapshot at once, and then at growing intervals', () => {
  const { watch, snapshots, clock } = watching(true)
  for (let look = 1; look <= 300; look++) {
    clock.now += recheckMs
    watch.wake()
  }
  const gaps = snapshots.slice(1).map((at, i) => (at - (snapshots[i] as number)) / recheckMs)
  expect(snapshots[0]).toBe(5000)
  expect(gaps).toEqual([1, 2, 4, 8, 16, 32, 64, 64, 64])
})
