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
import { freePorts } from '@kontiki/testing/internal/process/index.js'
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

async function backupOf({ servers }: Place): Promise<string> {
  await using admin = kontiki.openAdmin({ servers })
  const parts: Uint8Array[] = []
  for await (const part of admin.backup()) parts.push(part)
  return Buffer.concat(parts).toString('base64')
}

async function recordOne(program: Program, withSnapshot: boolean): Promise<Recording> {
  const [place] = (await placesOf(['a'])) as [Place]
  const running = await programs[program](kontiki, place)
  await running.write(0)
  const backup = withSnapshot ? await backupOf(place) : undefined
  const saved = backup && { backup: { file: backup, contents: await running.read() } }
  await running.write(1)
  const contents = await running.read()
  await running.server.close()
  return { program, directories: directoriesOf([place]), contents, ...saved }
}

const recordings: Record<string, Recording> = {}
for (const program of Object.keys(programs) as Program[]) {
  recordings[`${program}, log only`] = await recordOne(program, false)
  recordings[`${program}, snapshot and log`] = await recordOne(program, true)
}
writeFileSync(file, gzipSync(JSON.stringify(recordings), { level: 9 }))
rmSync(folder, { recursive: true })
