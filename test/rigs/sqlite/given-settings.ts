/** Reads the settings of a member's program from the arguments that `Cluster` starts it with. */
import { parseArgs } from 'node:util'
import type { DatabaseSettings } from '@kontiki/sqlite'

export function givenSettings(): DatabaseSettings {
  const text = { type: 'string', default: '' } as const
  const flag = { type: 'boolean', default: false } as const
  const { values } = parseArgs({
    allowPositionals: true,
    options: {
      id: text,
      servers: text,
      'data-dir': text,
      settings: text,
      bootstrap: flag,
      join: flag,
    },
  })
  const { 'data-dir': dataDir, settings, ...place } = values
  return { ...JSON.parse(settings), ...place, dataDir }
}
