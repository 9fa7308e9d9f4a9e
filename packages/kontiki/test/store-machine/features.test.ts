/** The active features of the store are part of its snapshot. */
import { expect, test } from 'vitest'
import { ActiveFeatures, ProgramOutdated } from '../../src/consensus/state-machine/index.ts'
import { initialStoreFeatures, StoreMachine } from '../../src/store/machine/index.ts'

const later = { version: 99, names: ['commands.later'] }

class LaterStore extends StoreMachine {
  override readonly features = new ActiveFeatures(later)
}

test('a snapshot keeps the active features, and a store without them refuses it', () => {
  const [one, other] = [new LaterStore(), new LaterStore()]
  one.features.activate(later)
  other.restore(one.snapshot())
  expect(other.features.active).toEqual(later)
  expect(() => new StoreMachine().restore(one.snapshot())).toThrow(ProgramOutdated)
})

test('an earlier store reads the snapshot of a later one whose features are not active', () => {
  const earlier = new StoreMachine()
  earlier.restore(new LaterStore().snapshot())
  expect(earlier.features.active).toEqual(initialStoreFeatures)
})
