/** Transactions that share log entries, with real members and access control. */
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openStore, type Store } from '../../src/index.ts'
import { type AccessChange, transactionBatchesFeature } from '../../src/store/machine/index.ts'
import { memberOf } from '../../src/store/open-store/open-store.ts'

/** Makes 120 concurrent transactions, and returns whether they have taken fewer entries. */
async function shares(store: Store, lastApplied: () => Promise<number> | number): Promise<boolean> {
  const before = await lastApplied()
  const write = (_: unknown, value: number) => store.transaction({ do: [{ put: 'key', value }] })
  const results = await Promise.all(Array.from({ length: 120 }, write))
  expect(new Set(results.map(({ revision }) => revision)).size).toBe(120)
  return (await lastApplied()) - before < 60
}

test('a second store of a member shares entries under access control', async () => {
  const workplace = new Workplace()
  const settings = { dataDir: join(workplace.folder, 'data'), timeoutMs: 120_000 }
  const member = await openStore(settings)
  const worker = await openStore(settings)
  onTestFinished(async () => {
    await worker.close()
    await member.close()
    workplace.remove()
  })
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: '' },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) await memberOf(member)?.propose({ kind: 'access', change })
  await waitFor('a shared entry', () => shares(worker, () => member.server.status().lastApplied))
  expect(member.server.status().features?.active?.names).toContain(transactionBatchesFeature)
})
