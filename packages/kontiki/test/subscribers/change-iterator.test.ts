/** The iterator of watches and subscriptions, over a reader whose changes the test supplies. */
import { expect, test } from 'vitest'
import { turn } from '../../../../test/harness/waiting.ts'
import { realClock } from '../../src/api/runtime/index.ts'
import type { KeyValue } from '../../src/store/machine/index.ts'
import { RawChanges, type Start } from '../../src/store/watches/change-iterator.ts'
import { ChangeReader } from '../../src/store/watches/change-reader.ts'

class ListReader extends ChangeReader {
  readonly nextRevision = 1
  readonly #changes: KeyValue[] = []

  add(modRevision: number): void {
    this.#changes.push({ modRevision } as KeyValue)
    this.wake()
  }

  protected read(): KeyValue | null {
    this.throwIfEnded()
    return this.#changes.shift() ?? null
  }

  protected release(): void {}
}

/** `outcomes` has the revision, the error or `done` for each settled call of `next`. */
function watch(start: Start = 1) {
  const readers = new Set<ListReader>()
  const history = new AbortController()
  const connection = {
    runtime: realClock,
    closed: new AbortController().signal,
    history: history.signal,
    seenRevision: 0,
    askQuietly: () => expect.unreachable(),
    openReader: () => new ListReader(readers, undefined),
    soon: queueMicrotask,
  }
  const keys = { kind: 'key', key: Uint8Array.of(1) } as const
  const iterator = new RawChanges(connection, { keys, start, watchClass: 'new', signal: undefined })
  const outcomes: unknown[] = []

  async function callNext(count: number): Promise<void> {
    for (let call = 0; call < count; call++) {
      iterator.next().then(
        (result) => (outcomes[call] = result.done ? 'done' : result.value.modRevision),
        (error) => (outcomes[call] = error),
      )
    }
    await turn()
  }

  function restore(): void {
    history.abort('restored')
    connection.history = new AbortController().signal
  }

  return { iterator, readers, outcomes, callNext, restore }
}

test('concurrent calls get the changes in their order', async () => {
  const { readers, outcomes, callNext } = watch()
  await callNext(3)
  const [reader] = readers
  for (const revision of [4, 5, 6]) reader?.add(revision)
  await turn()
  expect(outcomes).toEqual([4, 5, 6])
})

const unansweredStart: Start = (signal) => {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
}

test.each([
  ['a change', 1],
  ['the start', unansweredStart],
])('return ends the calls that wait for %s, and leaves no reader', async (_, start) => {
  const { iterator, readers, outcomes, callNext } = watch(start)
  await callNext(2)
  void iterator.return()
  await turn()
  expect(outcomes).toEqual(['done', 'done'])
  expect(readers.size).toBe(0)
})

test('only the first waiting call gets an error', async () => {
  const { outcomes, callNext } = watch(() => Promise.reject('refused'))
  await callNext(3)
  expect(outcomes).toEqual(['refused', 'done', 'done'])
})

test('a restore ends an unread watch whose start is from the former cluster', async () => {
  const { outcomes, callNext, restore } = watch()
  restore()
  await callNext(1)
  expect(outcomes).toEqual(['restored'])
})

test('a watch whose start is found after a restore continues', async () => {
  const { readers, outcomes, callNext, restore } = watch(async () => 1)
  restore()
  await callNext(1)
  expect(outcomes).toEqual([])
  expect(readers.size).toBe(1)
})
