/**
 * Lets an installed release run the programs of `directory-programs.ts`, and saves their
 * directories with what that release reads from them. It needs Node 24 and the program `etcd`:
 *
 *     node test/releases/record-directories.ts PROJECT test/releases/VERSION.directories.json.gz
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import {
  type DirectoryRecording,
  directoryPrograms,
  type Release,
  type Running,
} from './directory-programs.ts'

const [project = '', file = ''] = process.argv.slice(2)
const find = createRequire(resolve(project, 'x.js')).resolve
const release: Release = {
  kontiki: await import(find('kontiki')),
  sqlite: await import(find('kontiki/sqlite')),
  replica: await import(find('kontiki/replica')),
  etcd: join(find('kontiki/package.json'), '../bin/etcd.js'),
}

/** Logs are preallocated, so the zeros at the end of a file are left out. */
function filesIn(folder: string): DirectoryRecording['files'] {
  const items = readdirSync(folder, { recursive: true, withFileTypes: true })
  const files = items.filter((item) => item.isFile())
  return Object.fromEntries(
    files.map(({ parentPath, name }) => {
      const bytes = readFileSync(join(parentPath, name))
      const end = bytes.findLastIndex((byte) => byte !== 0) + 1
      return [
        relative(folder, join(parentPath, name)),
        [bytes.length, bytes.toString('base64', 0, end)],
      ]
    }),
  )
}

const onlyKinds: Record<string, string[]> = {
  etcdImport: ['imported'],
  lockOfOtherHost: ['log only'],
}
const realNow = Date.now
const tenYearsMs = 3650 * 24 * 60 * 60 * 1000
const recordings: Record<string, DirectoryRecording> = {}
for (const program of Object.keys(directoryPrograms) as DirectoryRecording['program'][]) {
  // Whenever a test opens them, short-lived keys have then expired, and pending tasks are due.
  Date.now = /expir|channel|pending/i.test(program) ? () => realNow() - tenYearsMs : realNow
  // A queue keeps jobs for ten years at most, and the recording must last longer.
  if (program === 'queuedJobs') Date.now = () => realNow() + 5 * tenYearsMs
  for (const kind of onlyKinds[program] ?? ['log only', 'snapshot and log']) {
    const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-record-'))
    const logEntriesMax = kind === 'log only' ? 1000 : 7
    const running: Running = await directoryPrograms[program](release, dataDir, { logEntriesMax })
    for (const round of [0, 1, 2, 3]) await running.write(round)
    const contents = await (running.readLater ?? running.read)()
    await running.close()
    recordings[`${program}, ${kind}`] = { program, files: filesIn(dataDir), contents }
    rmSync(dataDir, { recursive: true })
  }
}
writeFileSync(file, gzipSync(JSON.stringify(recordings), { level: 9 }))
