/**
 * The table with each member in a thread. A row keeps a whole core busy with its threads and
 * helper processes, so the rows run one at a time.
 */
import { beforeAll, test } from 'vitest'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { type Condition, realConditions, simulatedConditions } from './conditions.ts'
import { runRow } from './table.ts'
import { ThreadService } from './thread-service.ts'

type Row = Condition<ThreadService>

function fullDisk(id: string, isLogFull: boolean): Partial<Row> {
  return {
    create(service) {
      service.mountDisk(id)
      return service.start('abc')
    },
    begin: (service) => service.fillDisk(id, isLogFull),
    end: async (service) => service.emptyDisk(id),
  }
}

/** The steps that differ from those of the simulation. */
const realSteps: Record<string, Partial<Row>> = {
  "a follower's database has no space": fullDisk('c', false),
  "a follower's log has no space": fullDisk('c', true),
  "the leader's disk is full": fullDisk('a', false),
  'a full disk beside a dead member': {
    ...fullDisk('c', true),
    async begin(service) {
      await service.stop('b')
      await service.fillUntilWritesFail('c')
    },
    end: (service) => service.start('b').then(() => service.emptyDisk('c')),
  },
  'an old store got its database later, and a voter is down': {
    async create(service) {
      await service.start('abc', { withoutMachines: true, isPrevious: true })
      await service.ready()
      await service.stop('abc')
      await service.start('abc', { withoutMachines: false, isPrevious: false })
    },
  },
} satisfies Partial<Record<keyof typeof simulatedConditions, Partial<Row>>>

beforeAll(async () => void (await provideDriver()), 900_000)

const rows = Object.entries({ ...simulatedConditions, ...realConditions }).flatMap(
  ([title, shared]) =>
    (['before', 'after'] as const).map((moment) => ({
      name: `${title}, ${moment} the first use`,
      condition: { ...(shared as Condition), ...realSteps[title] },
      moment,
    })),
)

for (const { name, condition, moment } of sampleOf('degraded conditions with threads', rows)) {
  test(name, { timeout: 400_000 }, async (context) => {
    await runRow(new ThreadService(await freePorts(4), context), condition, moment)
  })
}
