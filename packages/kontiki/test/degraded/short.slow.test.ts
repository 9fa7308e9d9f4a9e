/** The short form of the table: all features, under the hardest conditions. */
import { simulatedConditions } from './conditions.ts'
import { SimulatedService } from './simulated-service.ts'
import { testTable } from './table.ts'

const titles = [
  'grown from one, and a voter is down',
  'an old store got its database later, and a voter is down',
  '85 % of the quota',
  '100 % of the quota',
  "the leader's disk is full",
  'a full disk beside a dead member',
] as const

const conditions = Object.fromEntries(titles.map((title) => [title, simulatedConditions[title]]))

testTable(SimulatedService.create, conditions, ['before'])
