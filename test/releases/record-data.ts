/**
 * Lets an installed release write small data directories and backups, and saves them together with
 * what that release reads from them. Run it once for each release, with Node 22.18 or later:
 *
 *     node test/releases/record-data.ts PROJECT test/releases/VERSION.data.json.gz
 *
 * PROJECT is a folder in which the release is installed.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import { freePorts, waitFor } from '@kontiki/testing/internal/process'
import { type Kontiki, type Place, type Program, programs, type Recording } from './programs.ts'

const [project = '', file = ''] = process.argv.slice(2)
const kontiki: Kontiki = await import(createRequire(resolve(project, 'x.js')).resolve('kontiki'))
const folder = mkdtempSync(join(tmpdir(), 'kontiki-record-'))

async function placesOf(ids: readonly string[]): Promise<Place[]> {
  const ports = await freePorts(ids.length)
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  return ids.map((id) => {
    const dataDir = mkdtempSync(join(folder, id))
    const sizes = { segmentBytes: 8192, reserveBytes: 0 }
    return { id, servers, dataDir, bootstrap: true, timeoutMs: 60_000, ...sizes }
  })
}

function directoriesOf(places: readonly Place[]): Recording['directories'] {
  const filesIn = (path: string) => {
    return readdirSync(path).map((name) => [name, readFileSync(join(path, name), 'base64')])
  }
  return Object.fromEntries(places.map((one) => [one.id, Object.fromEntries(filesIn(one.dataDir))]))
}

async function takeSnapshot({ id, servers }: Place): Promise<void> {
  await using admin = kontiki.openAdmin({ servers })
  await admin.takeSnapshot(servers[id] as string)
}

async function backupOf({ servers }: Place): Promise<string | undefined> {
  await using admin = kontiki.openAdmin({ servers })
  if (!('backup' in admin)) return undefined
  const parts: Uint8Array[] = []
  for await (const part of admin.backup()) parts.push(part)
  return Buffer.concat(parts).toString('base64')
}

async function recordOne(program: Program, withSnapshot: boolean): Promise<Recording> {
  const [place] = (await placesOf(['a'])) as [Place]
  const running = await programs[program](kontiki, place)
  await running.write(0)
  const backup = withSnapshot ? await backupOf(place) : undefined
  if (withSnapshot && backup === undefined) await takeSnapshot(place)
  const saved = backup && { backup: { file: backup, contents: await running.read() } }
  await running.write(1)
  const contents = await running.read()
  await running.server.close()
  return { program, directories: directoriesOf([place]), contents, ...saved }
}

/**
 * Records three servers with different data. a has only a log, which ends with a command that is
 * not committed. b has a late snapshot. c has an early one, and lacks committed entries.
 */
async function recordCluster(): Promise<Recording> {
  const places = (await placesOf(['a', 'b', 'c'])) as [Place, Place, Place]
  const open = (place: Place) => {
    const electionMs = place.id === 'a' ? 1500 : 30_000
    const raft = { electionTimeoutMinMs: electionMs, electionTimeoutMaxMs: 2 * electionMs }
    return programs.keyValueMachine(kontiki, { ...place, raft })
  }
  const [a, b, c] = await Promise.all([open(places[0]), open(places[1]), open(places[2])])
  await a.write(0)
  await takeSnapshot(places[2])
  await a.write(1)
  await c.server.close()
  await a.write(2)
  await takeSnapshot(places[1])
  await a.write(3)
  const contents = await a.read()
  await b.server.close()
  const { lastLogIndex } = a.server.status()
  a.put('uncommitted').catch(() => {})
  await waitFor('the entry is durable', () => a.server.status().durableIndex > lastLogIndex)
  await a.server.close()
  return { program: 'keyValueMachine', directories: directoriesOf(places), contents }
}

const recordings: Record<string, Recording> = {}
for (const program of Object.keys(programs) as Program[]) {
  if (!(program in kontiki)) continue
  recordings[`${program}, log only`] = await recordOne(program, false)
  recordings[`${program}, snapshot and log`] = await recordOne(program, true)
}
if ('keyValueMachine' in kontiki) recordings['three servers'] = await recordCluster()
writeFileSync(file, gzipSync(JSON.stringify(recordings), { level: 9 }))
rmSync(folder, { recursive: true })
