/** How long entries wait for the chunks of a program's snapshot, and what those chunks contain. */
import { expect, test } from 'vitest'
import { codecsOf } from '../../src/api/calls/index.ts'
import { largeCopyBytes, SnapshotWait } from '../../src/consensus/replica/snapshot-wait.ts'
import { runnerOf, withCodecs } from '../../src/consensus/state-machine/index.ts'
import { defineMachine } from '../../src/index.ts'

type Clock = { now: number }

function begin(snapshot: (clock: Clock) => Iterable<Uint8Array>, concurrentSnapshot?: boolean) {
  const [clock, warnings] = [{ now: 0 }, [] as string[]]
  const methods = { apply() {}, query() {}, restore() {}, snapshot: () => snapshot(clock) }
  const runner = runnerOf(withCodecs({ ...methods, concurrentSnapshot }, codecsOf()))
  const wait = new SnapshotWait(
    runner,
    () => clock.now,
    (text) => warnings.push(text),
  )
  /** Takes a snapshot, and returns its chunks when an entry may be applied. */
  const take = (pauseMs = 0) => {
    const chunks = runner.snapshot()
    while (wait.step()) clock.now += pauseMs
    return chunks
  }
  return { clock, warnings, take }
}

const slowChunks = (count: number) =>
  function* (clock: Clock) {
    for (let at = 0; at < count; at++, clock.now += 1) yield Uint8Array.of(at)
  }

test.each<[string, (state: Uint8Array[]) => Iterable<Uint8Array>]>([
  ['the array of the state', (state) => state],
  ['an iterator', (state) => state.values()],
  ['views of the state', (state) => state.map((one) => one.subarray())],
  [
    'one reused buffer',
    function* (state) {
      const buffer = new Uint8Array(1)
      for (const one of state) yield buffer.fill(one[0] as number)
    },
  ],
])('later commands do not change a snapshot that is %s', (_, snapshot) => {
  const state = [Uint8Array.of(1), Uint8Array.of(2)]
  const chunks = begin(() => snapshot(state)).take()
  state.push(Uint8Array.of(3))
  state[1]?.fill(9)
  expect([...Buffer.concat([...chunks])]).toEqual([1, 2])
})

test.each([
  [undefined, 5000, 5000, 1],
  [true, 0, 0, 0],
  [false, 5000, 5000, 0],
])('with concurrentSnapshot %s, entries wait %i to %i ms', (choice, minMs, maxMs, warningCount) => {
  const { clock, warnings, take } = begin(slowChunks(5000), choice)
  for (const _ of [1, 2]) {
    const startedAt = clock.now
    const chunks = take()
    expect(clock.now - startedAt).toBeGreaterThanOrEqual(minMs)
    expect(clock.now - startedAt).toBeLessThanOrEqual(maxMs)
    expect(Buffer.concat([...chunks])).toEqual(Buffer.concat([...slowChunks(5000)({ now: 0 })]))
  }
  expect(warnings).toEqual(Array(warningCount).fill(expect.stringContaining('concurrentSnapshot')))
})

test('a pause of the process causes no warning about a small state', () => {
  const { warnings, take } = begin(slowChunks(50))
  take(7000)
  expect(warnings).toEqual([])
})

test('short waits do not add up to a warning', () => {
  const { warnings, take } = begin(slowChunks(500))
  for (const _ of [1, 2, 3]) take()
  expect(warnings).toEqual([])
})

test('later commands do not change a large snapshot, whose copy causes a warning', () => {
  const state = new Uint8Array(largeCopyBytes / 4)
  const { warnings, take } = begin(() => Array(5).fill(state))
  const chunks = take()
  state[0] = 9
  expect(Array.from(chunks, ([first]) => first)).toEqual([0, 0, 0, 0, 0])
  expect(warnings).toHaveLength(1)
})

test('an exception reaches the reader of the snapshot, and no command', () => {
  const chunks = begin(function* () {
    yield Uint8Array.of(1)
    throw new Error('no snapshot')
  }).take()
  expect(() => [...chunks]).toThrow('no snapshot')
})

test('a choice that cannot work is refused', () => {
  expect(() => begin(() => [], 'yes' as never)).toThrow('concurrentSnapshot must be')
  const definition = { version: 1, state: () => 0, commands: {}, concurrentSnapshot: true }
  expect(() => defineMachine(definition)).toThrow('needs your own snapshot')
})
