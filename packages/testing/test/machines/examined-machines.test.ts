/** Mistakes in users' state machines that a single server never shows. */

import { defineMachine, KontikiError } from 'kontiki'
import { afterEach, describe, expect, test } from 'vitest'
import { Counter, type CounterCommand, value } from '../../../../test/harness/machines.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { ClusterError, openCluster } from '../../src/index.ts'
import { closeClusters, failureOf, open, opened } from '../clusters.ts'

afterEach(closeClusters)

describe('an incorrect state machine is reported', () => {
  async function problemOf(
    machine: () => Counter,
    snapshotEveryEntries: number = 4,
  ): Promise<string> {
    const cluster = open(3, { stateMachine: machine, seed: 'here', snapshotEveryEntries })
    const work = async (): Promise<void> => {
      for (let i = 0; i < 12; i++) await cluster.propose({ add: 1 })
      await cluster.settle()
    }
    const error = await failureOf(work(), ClusterError)
    expect(error).toMatchObject({ code: 'CLUSTER_FAILED', seed: 'here' })
    expect(error.message).toMatch(/\(seed here, at \d+\.\d ms\)$/)
    expect(await failureOf(cluster.query(value), ClusterError)).toBe(error)
    expect(await failureOf(cluster.run(1), ClusterError)).toBe(error)
    return error.message
  }

  test('if its results differ', async () => {
    let made = 0
    const problem = await problemOf(() => {
      const own = ++made
      return new (class extends Counter {
        override apply(command: CounterCommand): number {
          return super.apply(command) + own / 1000
        }
      })()
    })
    expect(problem).toMatch(/not deterministic: s\d answered the command at index \d+ with 1\.00\d/)
  })

  test.each([4, Number.POSITIVE_INFINITY])('if its states differ (%s)', async (every) => {
    let made = 0
    const problem = await problemOf(() => {
      let spaces = made++ % 2
      return new (class extends Counter {
        override snapshot(): Iterable<Uint8Array> {
          const text = `[${this.value},${this.applied}${' '.repeat(spaces)}]`
          return [new TextEncoder().encode(text)]
        }
        override restore(chunks: Iterable<Uint8Array>): void {
          const [text] = [...chunks]
          super.restore([text as Uint8Array])
          spaces = (text as Uint8Array).includes(32) ? 1 : 0
        }
      })()
    }, every)
    expect(problem).toMatch(/not deterministic: s\d has at index \d+ the snapshot \[/)
  })

  test('if its snapshot lacks something', async () => {
    const problem = await problemOf(
      () =>
        new (class extends Counter {
          override restore(chunks: Iterable<Uint8Array>): void {
            super.restore(chunks)
            this.applied = 0
          }
        })(),
    )
    expect(problem).toContain('differs after it is restored')
    expect(problem).toMatch(
      /is \[\d+,\d+\], but a machine restored from it has the snapshot \[\d+,0\]/,
    )
  })

  test('if its snapshot cannot be restored', async () => {
    const problem = await problemOf(
      () =>
        new (class extends Counter {
          override restore(): void {
            throw new Error('not today')
          }
        })(),
    )
    expect(problem).toMatch(/after index \d+ cannot be restored: not today/)
  })

  test('if its snapshot contains later changes', async () => {
    const problem = await problemOf(
      () =>
        new (class extends Counter {
          readonly concurrentSnapshot = true
          override *snapshot(): Iterable<Uint8Array> {
            yield new TextEncoder().encode(`[${this.value},`)
            yield new TextEncoder().encode(`${this.applied}]`)
          }
        })(),
    )
    expect(problem).toContain('a snapshot changed while it was read')
  })

  test.each([undefined, false])(
    'but not if its snapshot reads the live state, with concurrentSnapshot %s',
    async (setting) => {
      const warnings = collectWarnings()
      class Lazy extends Counter {
        readonly concurrentSnapshot = setting
        override *snapshot(): Iterable<Uint8Array> {
          yield Buffer.from(`[${this.value},`)
          yield Buffer.from(`${this.applied}]`)
        }
      }
      const cluster = open(3, { stateMachine: () => new Lazy(), snapshotEveryEntries: 4 })
      for (let i = 0; i < 12; i++) await cluster.propose({ add: 1 })
      await cluster.settle()
      expect(warnings).toEqual([])
    },
  )

  test('but not if it throws: only the command fails, as on real servers', async () => {
    const cluster = open(3, { snapshotEveryEntries: 1 })
    const error = await failureOf(cluster.propose({ explode: true }), KontikiError)
    expect(error).toMatchObject({ code: 'COMMAND_FAILED', outcome: 'applied' })
    expect(error.message).toContain('this machine explodes')
    expect(await cluster.propose({ add: 1 })).toBe(1)
    await cluster.settle()
    expect(cluster.machine('s1')).toMatchObject({ value: 1, applied: 2 })
  })

  test('if it throws on one server alone', async () => {
    let made = 0
    const problem = await problemOf(() => {
      const isOdd = made++ === 0
      return new (class extends Counter {
        override apply(command: CounterCommand): number {
          return super.apply(isOdd ? { explode: true } : command)
        }
      })()
    })
    expect(problem).toMatch(/not deterministic: .* failed: this machine explodes/)
  })

  test('if it exhausts the stack', async () => {
    const cluster = open(3)
    const waiting = failureOf(cluster.run(60_000), ClusterError)
    const error = await failureOf(cluster.propose({ overflow: true }), ClusterError)
    expect(await waiting).toBe(error)
    expect(cluster.nowMs).toBeLessThan(5000)
    expect(error.message).toMatch(/^s\d has stopped: .*at entry \d+ .*call stack size exceeded/)
    expect(error.cause).toBeInstanceOf(Error)
  })
})

/** Reads its snapshots late, which is allowed, and replaces its items when it restores one. */
class Items extends Counter {
  #items: number[] = []

  override apply(command: CounterCommand): number {
    this.#items.push(this.#items.length)
    return super.apply(command)
  }

  override snapshot(): Iterable<Uint8Array> {
    const items = this.#items
    const { length } = items
    const head = [this.value, this.applied]
    return (function* () {
      yield new TextEncoder().encode(JSON.stringify([head, items.slice(0, length)]))
    })()
  }

  override restore(chunks: Iterable<Uint8Array>): void {
    const [[value, applied], items] = JSON.parse(Buffer.concat([...chunks]).toString()) as [
      [number, number],
      number[],
    ]
    this.value = value
    this.applied = applied
    this.#items.length = 0
    this.#items = items
  }
}

test('a state machine may abandon its own snapshots when it restores another', async () => {
  const lines: string[] = []
  const cluster = open(3, { stateMachine: () => new Items(), trace: (line) => lines.push(line) })
  for (let i = 0; i < 20; i++) await cluster.propose({ add: 1 })
  const away = cluster.serverIds.find((id) => id !== cluster.leader) as string
  cluster.partition([away], [...cluster.serverIds.filter((id) => id !== away), 'client'])
  for (let i = 0; i < 150; i++) await cluster.propose({ add: 1 })
  await cluster.settle()
  expect(lines.some((line) => line.includes(`${away} restores a snapshot`))).toBe(true)
  expect(cluster.machine(away)).toMatchObject({ value: 170, applied: 170 })
})

describe.each([0, 200_000])('a defined machine with a text of %i characters', (length) => {
  async function run(item: () => unknown): Promise<string[]> {
    const machine = defineMachine({
      version: 1,
      state: () => ({ text: 'x'.repeat(length), items: [] as unknown[] }),
      commands: { add: ({ items }) => items.push(item()) },
      queries: {},
    })
    const lines: string[] = []
    const trace = (line: string) => lines.push(line)
    const cluster = openCluster(3, { machine, seed: 'here', snapshotEveryEntries: 40, trace })
    opened.push(cluster)
    await cluster.commands.add()
    const away = cluster.serverIds.find((id) => id !== cluster.leader) as string
    cluster.partition([away], [...cluster.serverIds.filter((id) => id !== away), 'client'])
    for (let i = 0; i < 150; i++) await cluster.commands.add()
    await cluster.settle()
    await cluster.commands.add()
    await cluster.settle()
    return lines
  }

  test('may put a constant into its state, of which a restore makes a copy', async () => {
    const none = Object.freeze([])
    expect(await run(() => none)).toContainEqual(expect.stringContaining('restores a snapshot'))
  })

  test('is reported if its values differ', async () => {
    let calls = 0
    await expect(run(() => calls++)).rejects.toThrow(/not deterministic: .* state.items\[0\]/)
  })
})

test('the counters in the header of a SQLite file may differ, and its pages may not', async () => {
  const run = async (differsAt: number): Promise<void> => {
    let snapshots = 0
    const machine = defineMachine({
      version: 1,
      state: () => ({}),
      commands: { nothing: () => null },
      queries: {},
      snapshot() {
        const file = Buffer.alloc(512)
        file.write('SQLite format 3')
        file[differsAt] = ++snapshots
        return [file]
      },
      restore: () => ({}),
    })
    const cluster = openCluster(3, { machine })
    opened.push(cluster)
    await cluster.commands.nothing()
    await cluster.settle()
  }
  await run(27)
  await failureOf(run(200), ClusterError)
})
