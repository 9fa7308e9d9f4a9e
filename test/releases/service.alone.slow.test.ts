/**
 * A rolling upgrade from the last release, and the rollback, under the mixed load of the benchmark
 * `service`: sessions, counters, SQL, transactions, jobs, locks and a task.
 */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Program } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText, root } from '../tidy/tree.ts'
import { installRelease, lastRelease } from './libraries.ts'

const current: string = JSON.parse(readText('package.json')).version

beforeAll(provideDriver, 900_000)

test(`a service rolls back to ${lastRelease}, is then upgraded, and nothing fails`, async () => {
  const load = ['--minutes', '0.6', '--rate', '40']
  const deploys = ['--kinds', 'deploy', '--baseline', installRelease()]
  const command = ['npm', 'run', '--silent', 'bench', '--', 'service', ...load, ...deploys]
  const bench = new Program(command, { cwd: root, hasGroup: true })
  onTestFinished(async () => void (await bench.kill()))
  const { status, stdout, stderr } = await bench.ended

  expect(status, stdout + stderr).toBe(0)
  const rolledBack = [current, current, lastRelease, lastRelease]
  expect(stdout.match(/(?<=deploying )\S+/g)).toEqual([...rolledBack, current, current, current])
  const [, report = expect.fail(stdout)] = stdout.split(/^\d{4,} requests, \d+ failures$/m)
  const failures = report.match(/^ *-?\d+ s: .*/gm) ?? []
  // The task is due every second, so any pause of a busy host makes it miss a run.
  expect(failures.filter((line) => !line.includes('MissedRunsError'))).toEqual([])
  expect(stdout.match(/^the data of instance \d is right/gm)).toHaveLength(3)
}, 300_000)
