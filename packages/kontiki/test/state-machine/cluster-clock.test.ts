/** The time that a leader puts on session entries: only what has passed while it led. */
import { describe, expect, test } from 'vitest'
import { ClusterClock } from '../../src/consensus/state-machine/index.ts'

const leap = 1000

describe('a cluster clock', () => {
  test('continues from the applied time, by what has passed since the election', () => {
    const clock = new ClusterClock()
    clock.lead(5000, 100_000)
    expect(clock.read(100_000, leap)).toBe(5000)
    expect(clock.read(100_300, leap)).toBe(5300)
    expect(clock.read(100_300.9, leap)).toBe(5300)
    expect(clock.read(100_301.2, leap)).toBe(5301)
  })

  test('does not count time in which this server did not lead', () => {
    const clock = new ClusterClock()
    clock.lead(0, 0)
    expect(clock.read(500, leap)).toBe(500)
    clock.lead(700, 900_000)
    expect(clock.read(900_010, leap)).toBe(710)
  })

  test('does not jump, however long it was not read', () => {
    const clock = new ClusterClock()
    clock.lead(0, 0)
    expect(clock.read(3_600_000, leap)).toBe(leap)
    expect(clock.read(3_600_010, leap)).toBe(leap + 10)
  })

  test("never goes back, whatever the machine's clock does, and counts no time twice", () => {
    const clock = new ClusterClock()
    clock.lead(0, 1000)
    expect(clock.read(1500, leap)).toBe(500)
    expect(clock.read(1200, leap)).toBe(500)
    expect(clock.read(1600, leap)).toBe(600)
  })

  test('catches up with the entries of earlier leaders', () => {
    const clock = new ClusterClock()
    clock.lead(0, 0)
    clock.applied(400)
    expect(clock.read(10, leap)).toBe(410)
    clock.applied(100)
    expect(clock.read(20, leap)).toBe(420)
  })
})
