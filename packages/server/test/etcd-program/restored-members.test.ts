/** The members of a restored cluster, which `--force-new-cluster` and `kontiki recover` read. */
import { emptyConfiguration, encodeConfiguration } from 'kontiki/internal/consensus/raft/index.js'
import type { Inspection } from 'kontiki/internal/consensus/storage/index.js'
import { expect, test } from 'vitest'
import { configurationIn } from '../../src/commands/recovery-plan.ts'

test('the initial members are the voters, because the restored snapshot names none', () => {
  const founders = ['a', 'b'].map((id) => ({ id, address: `${id}:1`, incarnation: 1 }))
  const inspection = {
    snapshot: { value: { configuration: encodeConfiguration(emptyConfiguration) } },
    cluster: { value: { clusterId: '1', founders } },
    log: { value: null },
  }
  expect(configurationIn(inspection as unknown as Inspection)?.voters).toEqual(['a', 'b'])
})
