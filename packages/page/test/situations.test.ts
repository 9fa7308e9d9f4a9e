/** Each ready-made situation keeps to its script, and ends as it describes. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { openRun } from '../src/engine/comparison.ts'
import { situations } from '../src/lessons/situations.ts'

describe('situations', () => {
  for (const { id, script, command = '' } of situations) {
    test(id, () => {
      const session = openRun({ script, seed: 42, mistake: null, actions: [] })
      session.runTo(1500)
      expect(session.failedExpectations).toEqual([])
      expect(session.last.breach).toBe(null)
      expect(session.last.time).toBeGreaterThanOrEqual(1500)
      const [file = '.'] = /\S+\.txt/.exec(command) ?? []
      expect(existsSync(join(import.meta.dirname, '../../..', file)), command).toBe(true)
    })
  }
})
