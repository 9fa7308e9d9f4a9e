/** The data that each release has recorded with `record-data.ts`, as directories for tests. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { onTestFinished } from 'vitest'
import { freePorts } from '../harness/waiting.ts'
import type { Place, Recording } from './programs.ts'

const suffix = '.data.json.gz'

/** All recordings, by names such as `0.1.0: keyValueMachine, log only`. */
export const recordings: ReadonlyMap<string, Recording> = new Map(
  readdirSync(import.meta.dirname)
    .filter((file) => file.endsWith(suffix))
    .flatMap((file) => {
      const text = gunzipSync(readFileSync(join(import.meta.dirname, file))).toString()
      return Object.entries<Recording>(JSON.parse(text)).map(([name, recording]) => {
        return [`${file.slice(0, -suffix.length)}: ${name}`, recording] as const
      })
    }),
)

export const threeServers = recordings.get('0.1.0: three servers') as Recording

/** Returns a place with a free port for each server. Its directory does not exist yet. */
export async function newPlaces(...ids: readonly string[]): Promise<Place[]> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-release-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const ports = await freePorts(ids.length)
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  const small = { segmentBytes: 8192, reserveBytes: 0 }
  return ids.map((id) => ({ id, servers, dataDir: join(folder, id), timeoutMs: 60_000, ...small }))
}

/** Writes the directories of a recording. */
export async function unpack({ directories }: Recording): Promise<[Place, Place, Place]> {
  const places = await newPlaces(...Object.keys(directories))
  for (const { id, dataDir } of places) {
    mkdirSync(dataDir, { mode: 0o700 })
    for (const [name, content] of Object.entries(directories[id] ?? {})) {
      writeFileSync(join(dataDir, name), content, { encoding: 'base64', mode: 0o600 })
    }
  }
  return places as [Place, Place, Place]
}
