/**
 * Records which files of etcd a directory was imported from. The fingerprint of the database shows
 * whether etcd has run since. A second restore of the same snapshot has the same content, so the
 * record also identifies the file itself.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { NodeDisk, readTextFile } from 'kontiki/internal/disk'
import { databaseIn, fingerprintOf } from '../etcd-data/index.ts'
import { importedIn, sourceName } from './data-directory.ts'

/** Has two lines: the identity of the file with the fingerprint, and that of etcd's database. */
const identitiesName = 'etcd-source-files'

/** The longest time that a copy of a small directory takes. */
const copyMs = 1000

/** Records the source of an import in `directory`, which may be renamed afterwards. */
export function recordSource(directory: string, dataDir: string, fingerprint: string): void {
  write(directory, sourceName, fingerprint)
  recordIdentities(directory, dataDir)
}

/** Compares etcd's files in a data directory with those that were imported there. */
export function compareWithSource(dataDir: string): 'same' | 'changed' | 'replaced' {
  const into = importedIn(dataDir)
  if (read(into, sourceName) !== fingerprintOf(dataDir)) return 'changed'
  const [own, database] = read(into, identitiesName)?.split('\n') ?? []
  if (own === identityOf(join(into, sourceName))) {
    return database === identityOf(databaseIn(dataDir)) ? 'same' : 'replaced'
  }
  // The whole data directory was copied, or an earlier release has imported it.
  if (isNewerThanImport(dataDir)) return 'replaced'
  recordIdentities(into, dataDir)
  return 'same'
}

/** Without identities that fit these files, only the times of the files show a restore. */
function isNewerThanImport(dataDir: string): boolean {
  const into = importedIn(dataDir)
  const timeOf = (name: string): number => statSync(join(into, name)).mtimeMs
  const { mtimeMs } = statSync(databaseIn(dataDir))
  const isNewest = readdirSync(into).every((name) => timeOf(name) < mtimeMs)
  return isNewest && mtimeMs > timeOf(sourceName) + copyMs
}

function recordIdentities(directory: string, dataDir: string): void {
  const files = [join(directory, sourceName), databaseIn(dataDir)]
  write(directory, identitiesName, files.map(identityOf).join('\n'))
}

/** Stays the same if a file is renamed or gets another owner. An inode alone can be used again. */
function identityOf(path: string): string {
  const { ino, birthtimeNs, mtimeNs } = statSync(path, { bigint: true })
  return `${ino} ${birthtimeNs} ${mtimeNs}`
}

function read(directory: string, name: string): string | null {
  const path = join(directory, name)
  return existsSync(path) ? readTextFile(path) : null
}

function write(directory: string, name: string, text: string): void {
  new NodeDisk(directory).create(name, Buffer.from(text), text.length)
}
