/** All rows of the table that simulated time can show. `SEED` varies the members' timing. */
import { simulatedConditions } from './conditions.ts'
import { SimulatedService } from './simulated-service.ts'
import { testTable } from './table.ts'

testTable(SimulatedService.create, simulatedConditions)
