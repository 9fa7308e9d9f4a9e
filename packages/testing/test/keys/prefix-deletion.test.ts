/** The warning about a deleted prefix that includes keys which `entries` hides. */
import type { Store } from 'kontiki'
import { expect, test, vi } from 'vitest'
import { open } from '../queues/queues.ts'

/** Returns the warnings of a deletion, and whether a waiting job has survived it. */
async function deleteBesideJob(remove: (store: Store) => Promise<unknown>) {
  const { ada, queue } = open()
  await queue.add(1)
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  await remove(ada)
  const { waiting } = await queue.counts()
  return { warnings: warn.mock.calls.map(([text]) => text), hasJob: waiting === 1 }
}

test.each<[string, (store: Store) => Promise<unknown>]>([
  ['_k', (store) => store.delete({ prefix: '_k' })],
  ['_ko', (store) => store.typed('_ko').delete({ prefix: '' })],
  ['_kon', (store) => store.transaction({ if: [], do: [{ delete: { prefix: '_kon' } }] })],
])('deleting the prefix %s deletes the jobs, and warns', async (prefix, remove) => {
  expect(await deleteBesideJob(remove)).toEqual({
    warnings: [expect.stringMatching(`'${prefix}' also deletes .* _kontiki/queues/`)],
    hasJob: false,
  })
})

test.each<[string, (store: Store) => Promise<unknown>]>([
  ["a program's own prefix", (store) => store.typed('cache/').delete({ prefix: '' })],
  ['a single key', (store) => store.delete('_')],
  ['the keys of tasks by their own prefix', (store) => store.delete({ prefix: 'every/' })],
])('deleting %s does not warn', async (_, remove) => {
  expect(await deleteBesideJob(remove)).toEqual({ warnings: [], hasJob: true })
})
