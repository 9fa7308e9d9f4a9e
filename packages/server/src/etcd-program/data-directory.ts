/** The `--data-dir` of `kontiki-etcd`: what it contains, and which member it belongs to. */
import { existsSync, mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readTextFile, retryWhileInUse } from 'kontiki/internal/cluster/disk/index.js'
import { clusterRecordName, copyNames } from 'kontiki/internal/consensus/storage/index.js'
import { systemReason } from '../cli/errors.ts'

/** The name of the file in which an import records the fingerprint of etcd's database. */
export const fingerprintFileName = 'etcd-source'

export function hasEtcdFiles(dataDir: string): boolean {
  return existsSync(join(dataDir, 'member'))
}

/** Returns the directory for Kontiki's files beside those of etcd. */
export function importDirectoryIn(dataDir: string): string {
  return join(dataDir, 'kontiki')
}

/** Returns where Kontiki's files are: in the import subdirectory, or else in `dataDir` itself. */
export function ownDirectoryIn(dataDir: string): string {
  const isImported = existsSync(join(importDirectoryIn(dataDir), fingerprintFileName))
  return isImported && classifyDirectory(dataDir) === 'nothing'
    ? importDirectoryIn(dataDir)
    : dataDir
}

/** Classifies a directory. `backup` means restored, but its cluster is not bootstrapped yet. */
export function classifyDirectory(dataDir: string): 'nothing' | 'backup' | 'member' {
  if (existingCopiesOf(dataDir, clusterRecordName).length === 0) {
    // A member that has lost its cluster record must not import etcd's older data again.
    const names = existsSync(join(dataDir, fingerprintFileName)) ? readdirSync(dataDir) : []
    return names.some((name) => name.endsWith('.snap')) ? 'member' : 'nothing'
  }
  return readJsonField(dataDir, clusterRecordName, 'backup') === null ? 'member' : 'backup'
}

/** Whether a directory has a member's data, so that the flags for a first start are ignored. */
export function hasData(dataDir: string): boolean {
  const own = ownDirectoryIn(dataDir)
  return (
    hasEtcdFiles(dataDir) ||
    classifyDirectory(own) === 'member' ||
    existsSync(join(own, identityFileName))
  )
}

/** Returns the id of the server that a directory belongs to. */
export function readServerId(dataDir: string): string | null {
  return readJsonField(dataDir, 'identity.json', 'serverId')
}

/** Returns the paths of a file and of its redundant copy, omitting any that is missing. */
function existingCopiesOf(dataDir: string, file: string): string[] {
  return [file, copyNames.get(file) ?? file].map((name) => join(dataDir, name)).filter(existsSync)
}

function readJsonField(dataDir: string, file: string, field: string): string | null {
  for (const path of existingCopiesOf(dataDir, file)) {
    try {
      const value: unknown = JSON.parse(readTextFile(path))[field]
      return typeof value === 'string' ? value : null
    } catch {
      // The server repairs or reports a damaged file when it opens the directory.
    }
  }
  return null
}

/** A server's id in the Raft configuration, and the address at which its peers reach it. */
export interface MemberIdentity {
  readonly id: string
  readonly address: string
  readonly isRemoved?: true
}

const identityFileName = 'etcd-member.json'

export function readMemberIdentity(dataDir: string): MemberIdentity | null {
  const path = join(dataDir, identityFileName)
  if (!existsSync(path)) return null
  let place: Partial<MemberIdentity> | null = null
  try {
    place = JSON.parse(readTextFile(path)) as Partial<MemberIdentity> | null
  } catch {
    // The error is reported below.
  }
  const { id, address, isRemoved } = place ?? {}
  if (isRemoved) {
    throw new Error(`the member in ${dataDir} was removed; add it again, with an empty --data-dir`)
  }
  if (typeof id !== 'string' || typeof address !== 'string') {
    throw new Error(`cannot read ${path}; it needs the "id" and "address" of kontiki member list`)
  }
  return { id, address }
}

export function writeMemberIdentity(dataDir: string, place: MemberIdentity): void {
  const path = join(dataDir, identityFileName)
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 })
    writeFileSync(`${path}.new`, `${JSON.stringify(place)}\n`, { mode: 0o600, flush: true })
    retryWhileInUse(() => renameSync(`${path}.new`, path))
  } catch (error) {
    throw new Error(`cannot write ${path}: ${systemReason(error)}`)
  }
}
