/** Whether etcd's files in a data directory are still those that were imported. */
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { databaseIn, fingerprintOf } from '../../src/etcd-data/index.ts'
import {
  classifyDirectory,
  fingerprintFileName,
  importDirectoryIn,
} from '../../src/etcd-program/data-directory.ts'
import { compareWithSource, recordSource } from '../../src/etcd-program/import-source.ts'

function restoredDirectory(): string {
  const folder = mkdtempSync(join(tmpdir(), 'import-source-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const dataDir = join(folder, 'data')
  mkdirSync(join(dataDir, 'member', 'snap'), { recursive: true })
  mkdirSync(importDirectoryIn(dataDir))
  writeFileSync(databaseIn(dataDir), 'pages')
  utimesSync(databaseIn(dataDir), 100, 100)
  return dataDir
}

/** Puts another file with the same content in the place of the database. */
function restoreAgain(dataDir: string, seconds: number): void {
  cpSync(databaseIn(dataDir), `${dataDir}.db`)
  utimesSync(`${dataDir}.db`, seconds, seconds)
  renameSync(`${dataDir}.db`, databaseIn(dataDir))
}

test('a second restore is recognized, also in a copy of the data directory', () => {
  const dataDir = restoredDirectory()
  recordSource(importDirectoryIn(dataDir), dataDir, fingerprintOf(dataDir))
  const [moved, copy] = [`${dataDir}.moved`, `${dataDir}.copy`]
  renameSync(dataDir, moved)
  cpSync(moved, copy, { recursive: true })
  for (const one of [moved, copy]) {
    expect(compareWithSource(one)).toBe('same')
    restoreAgain(one, 100)
    expect(compareWithSource(one)).toBe('replaced')
    writeFileSync(databaseIn(one), 'other pages')
    expect(compareWithSource(one)).toBe('changed')
  }
})

test('a restore into a copy is recognized before the copy has ever been started', () => {
  const dataDir = restoredDirectory()
  recordSource(importDirectoryIn(dataDir), dataDir, fingerprintOf(dataDir))
  const copy = `${dataDir}.copy`
  cpSync(dataDir, copy, { recursive: true })
  restoreAgain(copy, Date.now() / 1000 + 60)
  expect(compareWithSource(copy)).toBe('replaced')
})

test.each([
  ['is kept', 150, 'same'],
  ['is kept in a copy with new times', 200.5, 'same'],
  ['does not hide a later restore', 300, 'replaced'],
])('an import that has recorded only the fingerprint %s', (_, restoredAt, expected) => {
  const dataDir = restoredDirectory()
  const source = join(importDirectoryIn(dataDir), fingerprintFileName)
  writeFileSync(source, fingerprintOf(dataDir))
  utimesSync(source, 200, 200)
  restoreAgain(dataDir, restoredAt)
  expect(compareWithSource(dataDir)).toBe(expected)
})

test('the copy of cluster.json shows that a directory is that of a member', () => {
  const into = importDirectoryIn(restoredDirectory())
  writeFileSync(join(into, 'cluster.copy'), '{}')
  expect(classifyDirectory(into)).toBe('member')
})

test('an imported directory without its cluster.json is not imported again', () => {
  const dataDir = restoredDirectory()
  const into = importDirectoryIn(dataDir)
  recordSource(into, dataDir, fingerprintOf(dataDir))
  expect(classifyDirectory(into)).toBe('nothing')
  writeFileSync(join(into, 'snapshot-12.snap'), '')
  expect(classifyDirectory(into)).toBe('member')
})
