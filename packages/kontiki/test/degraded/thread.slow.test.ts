/** The table with each member in a thread. Frozen hosts and full disks need a simulation. */
import { inThread } from '../link/modules.ts'
import { type Condition, realConditions, simulatedConditions } from './conditions.ts'
import { RealService } from './real-service.ts'
import { machinesOf } from './service.ts'
import { testTable } from './table.ts'

const titles = [
  'a voter is down',
  '85 % of the quota',
  '100 % of the quota',
  'no majority',
] as const
const shared = titles.map((title) => [title, simulatedConditions[title] as Condition])

testTable(
  async () => Object.assign(await RealService.create(), { thread: inThread(machinesOf).thread }),
  { ...Object.fromEntries(shared), ...realConditions },
  ['before'],
)
