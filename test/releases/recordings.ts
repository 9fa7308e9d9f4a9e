/** The data that the releases have written, as directories for tests. */
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { expect, onTestFinished } from 'vitest'
import { freePorts } from '../harness/waiting.ts'
import type { DirectoryRecording } from './directory-programs.ts'
import type { Place, Recording } from './programs.ts'

const suffix = '.data.json.gz'

/** Reads a file of this folder, which has recordings by their names. */
export function readRecordings<One>(file: string): Record<string, One> {
  return JSON.parse(gunzipSync(readFileSync(join(import.meta.dirname, file))).toString())
}

/** All recordings, by names such as `0.1.0: keyValueMachine, log only`. */
export const recordings: ReadonlyMap<string, Recording> = new Map(
  readdirSync(import.meta.dirname)
    .filter((file) => file.endsWith(suffix))
    .flatMap((file) => {
      return Object.entries(readRecordings<Recording>(file)).map(([name, recording]) => {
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

/** Writes files that were recorded without the zeros at their ends. */
export function writeFiles(dataDir: string, files: DirectoryRecording['files']): void {
  for (const [file, [size, beginning]] of Object.entries(files)) {
    const path = join(dataDir, file)
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    writeFileSync(path, beginning, { encoding: 'base64', mode: 0o600 })
    truncateSync(path, size)
  }
}

/**
 * Stopped clusters of particular releases, by names such as `0.6.0: sales`, with the files of each
 * member. The test that opens a cluster describes what its release has done.
 */
const clusters = readRecordings<Record<string, DirectoryRecording['files']>>('clusters.json.gz')

export const clusterNames: readonly string[] = Object.keys(clusters)

/** Writes the directories of a recorded cluster. */
export async function unpackCluster(name: string): Promise<[Place, Place, Place]> {
  const members = clusters[name] ?? expect.fail(`no cluster is recorded as ${name}`)
  const places = await newPlaces(...Object.keys(members))
  for (const { id, dataDir } of places) writeFiles(dataDir, members[id] ?? {})
  return places as [Place, Place, Place]
}
