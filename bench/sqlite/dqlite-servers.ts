/** Three programs in Go that embed dqlite, all of them voters. ../peers/dqlite has their source. */
import { rmSync } from 'node:fs'
import { freePorts } from '@kontiki/testing/internal/process/index.js'
import { makeDirectory } from '../load/group.mjs'
import { buildDriver, LineProcess } from '../peers/line-process.mjs'
import { accountsSchema, itemsSchema } from './sql-loads.ts'

/** Starts the programs, creates the tables, runs an action, and stops the programs. */
export async function withDqlite(
  action: (members: readonly LineProcess[]) => Promise<void>,
): Promise<void> {
  const program = buildDriver('dqlite', {
    source: 'github.com/canonical/go-dqlite',
    packages: 'gcc golang-go libdqlite-dev golang-github-canonical-go-dqlite-dev',
  })
  const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const directory = makeDirectory('dqlite')
  const members = addresses.map((_, number) => {
    return new LineProcess(program, [String(number), addresses.join(), directory])
  })
  try {
    await members[0]?.ask('create', { schema: `${itemsSchema}; ${accountsSchema}` })
    for (const member of members.slice(1)) await member.ask('join')
    for (const member of members) await member.ask('prepare')
    await action(members)
  } finally {
    await Promise.all(members.map((member) => member.kill()))
    rmSync(directory, { recursive: true, force: true })
  }
}
