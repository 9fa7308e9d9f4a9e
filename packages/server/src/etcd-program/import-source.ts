/**
 * Records which files of etcd a directory was imported from. The fingerprint of the database shows
 * whether etcd has run since. A second restore of the same snapshot has the same content, so the
 * record also identifies the file itself.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { NodeDisk, readTextFile } from 'kontiki/internal/cluster/disk/index.js'
import { databaseIn, fingerprintOf } from '../etcd-data/index.ts'
import { fingerprintFileName, importDirectoryIn } from './data-directory.ts'

/** The file that records `identityOf` the fingerprint file and of etcd's database, a line each. */
const identitiesFileName = 'etcd-source-files'

/** Modification times that differ by less than this may come from one copy of the directory. */
const copyDurationMaxMs = 1000

/** Records the source of an import in `directory`, which may be renamed afterwards. */
export function recordSource(directory: string, dataDir: string, fingerprint: string): void {
  writeTextFile(directory, fingerprintFileName, fingerprint)
  recordIdentities(directory, dataDir)
}

/** Compares etcd's files in a data directory with those that were imported there. */
export function compareWithSource(dataDir: string): 'same' | 'changed' | 'replaced' {
  const into = importDirectoryIn(dataDir)
  if (readFileIfPresent(into, fingerprintFileName) !== fingerprintOf(dataDir)) return 'changed'
  const [own, database] = readFileIfPresent(into, identitiesFileName)?.split('\n') ?? []
  if (own === identityOf(join(into, fingerprintFileName))) {
    return database === identityOf(databaseIn(dataDir)) ? 'same' : 'replaced'
  }
  // The identities do not match: the directory was copied, or its import stored none.
  if (isNewerThanImport(dataDir)) return 'replaced'
  recordIdentities(into, dataDir)
  return 'same'
}

/** Detects a restore of etcd by modification times, when the recorded identities do not match. */
function isNewerThanImport(dataDir: string): boolean {
  const into = importDirectoryIn(dataDir)
  const timeOf = (name: string): number => statSync(join(into, name)).mtimeMs
  const { mtimeMs } = statSync(databaseIn(dataDir))
  const isNewest = readdirSync(into).every((name) => timeOf(name) < mtimeMs)
  return isNewest && mtimeMs > timeOf(fingerprintFileName) + copyDurationMaxMs
}

function recordIdentities(directory: string, dataDir: string): void {
  const files = [join(directory, fingerprintFileName), databaseIn(dataDir)]
  writeTextFile(directory, identitiesFileName, files.map(identityOf).join('\n'))
}

/** Identifies a file by its inode, which survives a rename, and by times, as inodes are reused. */
function identityOf(path: string): string {
  const { ino, birthtimeNs, mtimeNs } = statSync(path, { bigint: true })
  return `${ino} ${birthtimeNs} ${mtimeNs}`
}

function readFileIfPresent(directory: string, name: string): string | null {
  const path = join(directory, name)
  return existsSync(path) ? readTextFile(path) : null
}

function writeTextFile(directory: string, name: string, text: string): void {
  new NodeDisk(directory).create(name, Buffer.from(text), text.length)
}
