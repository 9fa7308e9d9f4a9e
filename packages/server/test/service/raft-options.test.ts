/** The options of the core that follow from the settings of `kontiki serve`. */
import { expect, test } from 'vitest'
import { raftOptionsOf } from '../../src/service/run.ts'
import type { ServeSettings } from '../../src/service/settings.ts'

test('commit offers are on, unless --disable-commit-offers is given', () => {
  const offers = (given: Partial<ServeSettings>) =>
    raftOptionsOf(given as ServeSettings).offerCommits
  expect([offers({}), offers({ disableCommitOffers: true })]).toEqual([true, false])
})
