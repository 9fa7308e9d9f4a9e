/** `kontiki kv` warns before a JSON value becomes one that programs cannot read. */
import { connectStore, textCodec } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../store.ts'

test('no change replaces JSON by other text, unless the old value may be text', async () => {
  const cluster = await Store.make(['a'])
  onTestFinished(() => cluster.workplace.remove())
  await cluster.startAll()
  const store = connectStore({ servers: cluster.list, values: textCodec, timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  const transaction = JSON.stringify({ do: [{ put: 'theme', value: 'dark' }] })
  const refusal = /nothing was changed: theme holds JSON, .*--not-json/
  const changes: [before: string | null, args: string[], after: string, says?: RegExp][] = [
    ['"light"', ['put', 'theme', 'dark'], '"light"', refusal],
    ['"light"', ['cas', 'theme', '"light"', 'dark'], '"light"', refusal],
    ['"light"', ['txn', transaction], '"light"', refusal],
    ['{}', ['append', 'theme', 'x'], '{}', refusal],
    ['"light"', ['put', 'theme', 'dark', '--not-json'], 'dark'],
    ['7', ['append', 'theme', 'x'], '7x', /warning: theme holds JSON/],
    ['"light"', ['put', 'theme', '"dark"'], '"dark"'],
    ['light', ['put', 'theme', 'dark'], 'dark'],
    [null, ['put', 'theme', 'dark'], 'dark'],
  ]
  for (const [before, args, after, says = /^$/] of changes) {
    await (before === null ? store.delete('theme') : store.put('theme', before))
    const { status, stderr } = await cluster.run(['kv', ...args, '--timeout', '1m'])
    expect([status, (await store.get('theme'))?.value]).toEqual([says === refusal ? 1 : 0, after])
    expect(stderr).toMatch(says)
  }
})
