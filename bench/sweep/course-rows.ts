/** The group of the course, which has no peer: one `raftclient` and three `raftserver`. */
import { equal } from 'node:assert/strict'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { ownProgram } from './programs.ts'
import { listOf, until } from './repetition.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const courseGroup: SweepGroup = { name: 'course', size: 100_000, measure }

async function measure(trial: Trial, n: number): Promise<void> {
  const servers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const logs = servers.map((id) => trial.path(`${id.replace(':', '-')}.log`))
  const commands = listOf(n, (at) => `c${String(at).padStart(8, '0')}`)
  const files = { 'servers.txt': servers, first: ['first'], commands }
  for (const [name, lines] of Object.entries(files)) {
    writeFileSync(trial.path(name), `${lines.join('\n')}\n`)
  }
  for (const id of servers) trial.start(ownProgram('raftserver', id, 'servers.txt'))
  const send = (input: string) =>
    trial.command(ownProgram('raftclient', servers[0] as string), { input })
  await until('each server has committed a command', async () => {
    await send('first')
    return logs.every((log) => statSync(log).size > 0)
  })
  const commandsIn = (log: string) => readFileSync(log, 'latin1').match(/c\d{8}$/gm)?.length ?? 0
  await trial.time('commands of one raftclient', async () => {
    await send('commands')
    await until('all logs are complete', () => logs.every((log) => commandsIn(log) >= n))
  })
  for (const log of logs) equal(commandsIn(log), n)
}
