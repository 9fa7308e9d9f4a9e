/**
 * Runs all cases with the library and in the placement that its argument names, and prints a
 * `Report` as JSON. A holder only runs the members, until it is killed.
 */

import { channelCases } from './channels.ts'
import { keyCases, updateCases, watchCases } from './keys.ts'
import { lockCases, storeCases } from './locks.ts'
import { besideCases, machineCases, plainCases } from './machines.ts'
import { LackingCall, lacking, textOf, tracked, used } from './observation.ts'
import { type Cases, clusters, openersOf, type Plan } from './placements.ts'
import { queueCases } from './queues.ts'
import { databaseCases, procedureCases } from './sql.ts'

export interface Report {
  /** What each case has observed. */
  readonly results: Readonly<Record<string, string>>
  /** The cases that have ended with an error which they did not expect. */
  readonly failures: readonly string[]
  readonly used: readonly string[]
}

const plan: Plan = JSON.parse(process.argv[2] ?? '')
const open = await openersOf(plan)
const results: Record<string, string> = {}
const failures: string[] = []

async function run<Subject>(
  cases: Cases<Subject>,
  subject: () => Subject | Promise<Subject>,
  prefix = '',
) {
  for (const [title, observe] of Object.entries(cases)) {
    const name = prefix + title
    // If a case hangs, the test shows this line.
    process.stderr.write(`${name}\n`)
    try {
      results[name] = textOf(await observe(await subject(), `${name}/`, open.kontiki))
    } catch (error) {
      results[name] = error instanceof LackingCall ? lacking : `fails with ${textOf(error)}`
      failures.push(`${name}: ${(error as Error).stack}`)
    }
  }
}

async function runMachines(): Promise<void> {
  const [alone, beside, plain] = await Promise.all([open.alone(), open.beside(), open.plain()])
  await run(machineCases, () => alone, 'machine: ')
  await run(machineCases, () => beside.machines.counter, 'machine beside the store: ')
  await run(besideCases, () => beside)
  await run(plainCases, () => plain)
  await alone.close()
}

if (plan.placement === 'holder') {
  const others = clusters.filter((name) => name !== 'database').map((name) => open[name]())
  const [database] = await Promise.all([open.database(), ...others])
  // Only the holder can write the backup that the other process imports.
  await database.run("INSERT INTO seats (name) VALUES ('ada')")
  await database.backup('copy.sqlite')
  process.stdout.write('holding')
} else {
  const store = tracked('MemberStore', await open.store())
  await store.ready()
  for (const cases of [
    keyCases,
    updateCases,
    watchCases,
    lockCases,
    queueCases,
    channelCases,
    storeCases,
  ]) {
    await run(cases, () => store)
  }
  // State machines and procedures are functions, which `thread: true` refuses.
  const hasFunctions = plan.placement !== 'thread'
  if (hasFunctions) await runMachines()
  const database = open.database()
  await run(
    { ...(hasFunctions && procedureCases), ...databaseCases },
    async () => {
      await (await database).run('DELETE FROM seats')
      return tracked('DatabaseMember', await database)
    },
    'SQL: ',
  )
  process.stdout.write(JSON.stringify({ results, failures, used: [...used] } satisfies Report))
}
