/** Many cheap commands may be in flight at once, so none of them may work on a range of keys. */
import { expect, test } from 'vitest'
import { isCheapCommand } from '../../src/store/connection/costs.ts'
import { everyKey, type KeyRange, type Operation } from '../../src/store/machine/index.ts'
import { plainRange } from '../../src/store/machine/requests.ts'
import { one, put } from '../store-machine/dated-store.ts'

const deletion = (keys: KeyRange): Operation => ({ kind: 'delete', keys, withPrevious: false })
const empty = { kind: 'transaction', conditions: [], success: [], failure: [] } as const

test.each<[string, (keys: KeyRange) => Operation]>([
  ['a deletion', deletion],
  ['a transaction that reads', (keys) => ({ ...empty, success: [put('a'), plainRange(keys)] })],
  ['a transaction that may delete', (keys) => ({ ...empty, failure: [deletion(keys)] })],
])('%s is cheap for one key, and not for a range', (_name, commandOf) => {
  expect(isCheapCommand(commandOf(one('key')))).toBe(true)
  expect(isCheapCommand(commandOf(everyKey))).toBe(false)
})
