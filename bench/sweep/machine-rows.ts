/** The group of `defineMachine`, which has no peer: commands, queries, a snapshot, a restart. */
import { equal } from 'node:assert/strict'
import { join } from 'node:path'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { openAdmin, openClient } from 'kontiki'
import { listOf, repeat, timeoutMs } from './repetition.ts'
import { seats } from './seats.ts'
import { untilOpen } from './served-cluster.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const machineGroup: SweepGroup = { name: 'machine', size: 200_000, step: 1000, measure }

const serverProgram = join(import.meta.dirname, 'seats-server.js')

async function measure(trial: Trial, n: number): Promise<void> {
  const ports = await freePorts(trial.members)
  const servers = ports.map((port, at) => `s${at}=127.0.0.1:${port}`).join()
  const start = async () => {
    const command = (at: number) => [process.execPath, serverProgram, `s${at}`, servers]
    const programs = ports.map((_, at) => trial.start(command(at)))
    await Promise.all(ports.map(untilOpen))
    return programs
  }
  const programs = await start()
  const client = openClient({ servers, timeoutMs, machine: seats })
  const admin = openAdmin({ servers })
  trial.atEnd(() => Promise.all([client.close(), admin.close()]))
  await client.queries.count()
  await trial.time('fill by openClient, 1000 in a command', () =>
    repeat(n / 1000, 4, (call) => client.commands.take(listOf(1000, (at) => call * 1000 + at))),
  )
  await trial.time('n/20 commands, 64 in flight', () =>
    repeat(n / 20, 64, (at) => client.commands.take([at])),
  )
  await trial.time('n/20 queries, 64 in flight', () =>
    repeat(n / 20, 64, async (at) => equal((await client.queries.owner(at))?.name, `name ${at}`)),
  )
  await trial.time('snapshot', () =>
    Promise.all(ports.map((port) => admin.takeSnapshot(`127.0.0.1:${port}`, { timeoutMs }))),
  )
  await Promise.all(programs.map((program) => program.kill()))
  await trial.time('restart', async () => {
    await start()
    equal(await client.queries.count(), n)
  })
}
