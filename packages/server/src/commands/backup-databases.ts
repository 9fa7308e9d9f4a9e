/** Checks the databases in a backup. Its checksum shows only that the file is unchanged. */

import { createReadStream } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type CopyFinding, checkCopy, revision2 } from '@kontiki/sqlite/internal'
import { damaged, type ReadableFile } from 'kontiki/internal/api/open-client/index.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { machinesFolder } from 'kontiki/internal/cluster/member/index.js'
import { diskFeature } from 'kontiki/internal/consensus/state-machine/index.js'
import { complain, reasonFor } from '../cli/errors.ts'
import { type DiskSection, diskSections } from './disk-sections.ts'

export const sqliteMagic = 'SQLite format 3\0'

interface CheckSettings {
  /** The directory that is being restored, which needs room for each database anyway. */
  readonly dataDir: string
  readonly allowInconsistent?: true
}

/**
 * Resolves with the names of the databases. Throws if one is corrupt. Warns if a check is not
 * possible, or has a doubtful finding.
 */
export async function checkDatabases(
  file: ReadableFile,
  content: Iterable<Uint8Array>,
  { dataDir, allowInconsistent }: CheckSettings,
): Promise<string[]> {
  const names: string[] = []
  for (const section of diskSections(content)) {
    if (!section.features.includes(`${diskFeature}.${revision2}`)) continue
    names.push(section.name)
    const finding = await checkSection(section, join(dataDir, machinesFolder))
    if (finding === null) continue
    const problem = printable(
      `the database ${section.name} has not passed its check: ${finding.problem}`,
    )
    if (finding.kind === 'damaged') throw damaged(file, problem)
    if (finding.kind === 'inconsistent' && !allowInconsistent) {
      throw new Error(`${damaged(file, problem).message}, or pass --allow-inconsistent`)
    }
    complain('kontiki restore', `${problem}; run PRAGMA integrity_check after the start`)
  }
  return names
}

async function checkSection(
  { chunks, mark }: DiskSection,
  folder: string,
): Promise<CopyFinding | null> {
  const path = join(folder, 'check.sqlite')
  await mkdir(folder, { mode: 0o700 })
  try {
    await writeFile(path, chunks)
    // A program's own state machine can have a feature of the same name as a database's.
    return (await isSqliteFile(path)) ? checkCopy(path, { index: mark.index }) : null
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'NO_DRIVER') throw error
    return { kind: 'doubtful', problem: reasonFor(error) }
  } finally {
    await rm(folder, { recursive: true })
  }
}

export async function isSqliteFile(path: string): Promise<boolean> {
  return (await text(createReadStream(path, { end: sqliteMagic.length - 1 }))) === sqliteMagic
}
