/** `kontiki restore` creates a new cluster from a backup. */

import { createHmac, hash } from 'node:crypto'
import { statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command, Option } from 'commander'
import {
  type BackupHeader,
  checkedDigest,
  type ReadableFile,
} from 'kontiki/internal/api/open-client/index.js'
import { markStore, ownName } from 'kontiki/internal/api/open-server/index.js'
import { noSpaceText, sizeText } from 'kontiki/internal/base/space.js'
import { backupMark } from 'kontiki/internal/cluster/member/index.js'
import { emptyConfiguration, encodeConfiguration } from 'kontiki/internal/consensus/raft/index.js'
import { indexAfterRestore } from 'kontiki/internal/consensus/state-machine/index.js'
import type { ClusterRecord, SegmentedLog } from 'kontiki/internal/consensus/storage/index.js'
import {
  revisionIn,
  storeHeaderIn,
  withRevision,
  withStoreHeader,
} from 'kontiki/internal/store/machine/index.js'
import { serverName } from '../cli/arguments.ts'
import { complain } from '../cli/errors.ts'
import { bcryptCosts, EtcdSnapshot, isBcrypt, isBolt, nameOf } from '../etcd/index.ts'
import { databaseName } from '../service/settings.ts'
import { checkDatabases } from './backup-databases.ts'
import { openBackupFile, readBackup } from './backup-file.ts'
import { bumpRevisionOption } from './bump-revision.ts'
import {
  createDirectory,
  emptyLogBytes,
  saveSnapshot,
  securityReminder,
  spareBytes,
} from './new-directory.ts'

interface RestoreFlags {
  readonly id?: string
  readonly dataDir: string
  readonly bumpRevision?: number
  readonly allowInconsistent?: true
}

export function restoreCommand(): Command {
  return new Command('restore')
    .description(
      'Creates a data directory from a backup. With discovery, run it for each instance, ' +
        'or for one of three if the others start empty. With a list of servers, run it for each ' +
        'server, with its --id. Their number, names and addresses can differ from the old ones.',
    )
    .argument('<file>', "a file of `kontiki backup` or `etcdctl snapshot save`, or etcd's database")
    .option('--id <name>', 'name of the server, if its settings have one', serverName)
    .addOption(new Option('--data-dir <dir>', 'the directory to create').makeOptionMandatory())
    .addOption(bumpRevisionOption())
    .option(
      '--allow-inconsistent',
      'accept a database whose rows or indexes may be wrong; run REINDEX afterwards, and check it',
    )
    .action((file: string, given: RestoreFlags) => restore(file, given))
}

async function restore(name: string, given: RestoreFlags): Promise<void> {
  const { id = ownName(null), dataDir } = given
  const file = openBackupFile(name)
  try {
    const found = isBolt(file) ? checkEtcdSnapshot(file) : withNewSigningKey(checkBackup(file))
    // Directories that are restored in the same millisecond need different incarnations.
    const nowMs = Date.now() + Math.random()
    const { incarnation, write } = restorationOf(
      found,
      given.bumpRevision ?? null,
      nowMs,
      !isBolt(file),
    )
    const dataBytes = 2 * file.size
    const directory = { flag: '--data-dir', path: dataDir, serverId: id, incarnation, dataBytes }
    let databases: string[] = []
    await createDirectory(directory, async (log) => {
      if (!isBolt(file)) databases = await checkDatabases(file, found.content(), given)
      writeFormerMembers(dataDir, found.voters)
      if (found.isStore) markStore(dataDir)
      return write(log)
    })
    warnIfLowOnSpace(dataDir, file.size)
    const sqlFlag = databases.includes(databaseName) ? ' --sql-listen <address>' : ''
    const withList = [
      'With a list of servers, restore the same file for each server. Then start all of them:',
      `  kontiki serve --id ${id} --servers ${id}=<host:port>,... --data-dir ${dataDir}${sqlFlag}`,
      'If the backup is of a program with its own machine or database, start that program instead.',
    ]
    const lines = [
      `${dataDir} is server ${id} with the data of ${found.origin}.`,
      'With discover, restore the same file for the other instances, and start all in any order.',
      'Fewer than `size` of them (3 by default) may start with an empty directory instead.',
      ...(given.id === undefined
        ? ['With the setting id or a list of servers, restore with --id instead.']
        : withList),
      ...(found.isStore ? [accessReminder(found)] : []),
      securityReminder,
    ]
    process.stdout.write(`${lines.join('\n')}\n`)
  } finally {
    file.close()
  }
}

/** A restore also undoes later changes of access control, including its activation. */
function accessReminder({ content }: CheckedBackup): string {
  return storeHeaderIn(content()).access?.isEnabled === true
    ? 'Access control is on, with the users and passwords of the backup. Repeat later changes.'
    : 'Access control is off in this backup. If you enabled it later, enable it again.'
}

/** Warns if the disk is too full for the first start, which rewrites and unpacks the snapshot. */
function warnIfLowOnSpace(dataDir: string, backupBytes: number): void {
  const { blocks, bavail, bsize } = statfsSync(dataDir)
  // The log's segments exist already, but not its reserved space. Some file systems report size 0.
  const neededBytes = backupBytes + emptyLogBytes / 2 + spareBytes
  if (blocks === 0 || bavail * bsize >= neededBytes - spareBytes / 2) return
  complain('kontiki restore', noSpaceText(dataDir, 'the first start', neededBytes))
}

/** The file in a restored directory that lists the backup's voters, as `name=host:port` lines. */
export const formerMembersName = 'former-members'

function writeFormerMembers(dataDir: string, voters: CheckedBackup['voters']): void {
  // An etcd database can list two members at one address, so keep only the last.
  const byAddress = new Map(voters.map(({ name, address }) => [address, name]))
  const lines = [...byAddress].flatMap(([address, name]) => (name ? [`${name}=${address}\n`] : []))
  if (lines.length === 0) return
  writeFileSync(join(dataDir, formerMembersName), lines.join(''), { mode: 0o600, flush: true })
}

interface CheckedBackup extends Pick<BackupHeader, 'lastIndex' | 'lastTerm' | 'isStore'> {
  /** Describes the source of the data. */
  readonly origin: string
  readonly voters: readonly { readonly name: string; readonly address: string }[]
  /** Reads the content of the snapshot that the restored server starts from. */
  readonly content: () => Iterable<Uint8Array>
  /** The SHA-256 of the file. Servers with different backups cannot create a cluster. */
  readonly digest: Buffer
}

function checkEtcdSnapshot(file: ReadableFile): CheckedBackup {
  const snapshot = openEtcdSnapshot(file)
  const { header, lastIndex, digest } = snapshot
  if (!snapshot.hasChecksum) {
    const lacks = "has no checksum, and lacks the changes that are only in etcd's write-ahead log"
    complain('kontiki restore', `${file.name} ${lacks}; kontiki-etcd imports a whole directory`)
  }
  const origin = `etcd at revision ${header.revision} (${sizeText(file.size)})`
  const content = () => snapshot.content()
  const voters = snapshot.members().filter(({ isLearner }) => !isLearner)
  return { origin, voters, lastIndex, lastTerm: 1, isStore: true, content, digest }
}

/** Opens an etcd snapshot or database. Throws if it is damaged or has an unusable password hash. */
export function openEtcdSnapshot(file: ReadableFile): EtcdSnapshot {
  const snapshot = new EtcdSnapshot(file)
  const [unusable] =
    [...(snapshot.header.access?.users ?? [])].find(([, { passwordHash }]) => {
      return passwordHash.startsWith('$2') && !isBcrypt(passwordHash)
    }) ?? []
  if (unusable === undefined) return snapshot
  throw new Error(
    `the password of ${JSON.stringify(unusable)} in ${file.name} cannot be checked: set it again ` +
      `in etcd, with a --bcrypt-cost up to ${bcryptCosts.max}`,
  )
}

/** Reads the whole file, and throws if it is not a complete and correct backup. */
function checkBackup(file: ReadableFile): CheckedBackup {
  const backup = readBackup(file)
  if (backup === null) throw new Error(`${file.name} is not a backup of kontiki or etcd`)
  const { header, content } = backup
  const { clusterId, createdAt, size, lastIndex, lastTerm, isStore } = header
  const origin = `cluster ${clusterId} from ${createdAt} (${sizeText(size)})`
  const voters = Object.entries(header.voters ?? {}).map(([id, address]) => {
    return { name: nameOf(id), address }
  })
  return { origin, voters, lastIndex, lastTerm, isStore, content, digest: checkedDigest(file) }
}

/**
 * Replaces the key that signs logins, so that neither a token nor the files of the restored cluster
 * give access to the original one. Each server that restores this backup derives the same key.
 */
function withNewSigningKey(backup: CheckedBackup): CheckedBackup {
  const access = backup.isStore ? storeHeaderIn(backup.content()).access : undefined
  if (!access?.secret) return backup
  const secret = createHmac('sha256', access.secret).update(backup.digest).digest('base64url')
  const renewed = { ...access, secret }
  return {
    ...backup,
    content: () => withStoreHeader(backup.content(), (header) => ({ ...header, access: renewed })),
    // Release 0.10.0 keeps the key, so its directories must count as those of another backup.
    digest: hash('sha256', backup.digest, 'buffer'),
  }
}

interface Restoration {
  /** The new log's incarnation. The cluster's index starts at the highest among its members. */
  readonly incarnation: number
  readonly write: (log: SegmentedLog) => Promise<ClusterRecord>
}

/**
 * Decides what a restored directory contains. `bumpRevision` is the number of revisions to skip, or
 * null for the default. With `mayJoin`, the snapshot keeps its index until the server bootstraps a
 * cluster, so that the server can instead join a cluster that was restored from the same backup.
 */
export function restorationOf(
  { lastIndex, lastTerm, isStore, content, digest }: Omit<CheckedBackup, 'origin' | 'voters'>,
  bumpRevision: number | null,
  nowMs: number,
  mayJoin = false,
): Restoration {
  const bump = isStore ? bumpRevision : 0
  const revision = isStore ? revisionIn(content()) : 0
  const index = indexAfterRestore(Math.max(lastIndex, revision), nowMs)
  const write = async (log: SegmentedLog): Promise<ClusterRecord> => {
    const state = { currentTerm: lastTerm, votedFor: null, truncateFrom: null }
    // The configuration is empty: the servers that start from the directories become the members.
    const configuration = encodeConfiguration(emptyConfiguration)
    const raised = bump === null ? index : revision + bump
    const pieces =
      bump === 0 || (bump === null && mayJoin) ? content() : withRevision(content(), raised)
    const point = { lastIndex: mayJoin ? lastIndex : index, lastTerm, configuration }
    await saveSnapshot(log, state, point, pieces)
    const backup = backupMark(digest.toString('hex').slice(0, 16), bump, index)
    return { clusterId: '', founders: null, backup }
  }
  return { incarnation: index, write }
}
