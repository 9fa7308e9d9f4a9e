/** Whether `recover` and `inspect` accept a database beside a log. */
import { expect, test } from 'vitest'
import { problemsOfFiles } from '../../src/commands/recovery-files.ts'

test('a database may have the last entry of its log, but no later one', () => {
  const doubtsAt = (index: number) => {
    const check = { kind: 'intact', index, seed: new Uint8Array(16), sum: '' } as const
    const files = { path: 'a', machines: new Map([['db', check]]), needed: new Map() }
    return problemsOfFiles({ ...files, intactLog: { entries: [], lastIndex: 7 } }, [])
  }
  expect(doubtsAt(7)).toEqual([])
  expect(doubtsAt(8)[0]?.line).toContain('has entry 8, but the log ends with entry 7')
})
