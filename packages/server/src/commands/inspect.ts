/** `kontiki inspect`: shows what a data directory contains. Read-only. */

import { statSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { Command, Option } from 'commander'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { counted } from 'kontiki/internal/base/counted.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import {
  directoryHolder,
  ReadOnlyDisk,
  requireComplete,
} from 'kontiki/internal/cluster/disk/index.js'
import {
  type Configuration,
  decodeConfiguration,
  describeConfiguration,
  type Entry,
  type Snapshot,
} from 'kontiki/internal/consensus/raft/index.js'
import { decodeSessionCommand } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  type ClusterRecord,
  type InspectedLog,
  type Inspection,
  inspectDirectory,
} from 'kontiki/internal/consensus/storage/index.js'
import {
  decodeStoreCommand,
  decodeTransactions,
  splitPrincipal,
} from 'kontiki/internal/store/machine/index.js'
import { splitMachineName } from 'kontiki/internal/store/open-store/index.js'
import { wholeNumber } from '../cli/arguments.ts'
import { complain, systemReason } from '../cli/errors.ts'
import { printLines } from '../cli/output.ts'
import { exitOnOutputError } from '../cli/signals.ts'
import { isBackupFile } from './backup-file.ts'
import { checkFiles, problemsOfFiles, problemWeights } from './recovery-files.ts'

interface InspectFlags {
  readonly entries?: true
  readonly from: number
  readonly to: number
  readonly json?: true
  readonly live?: true
}

/** Number of output lines that are printed with one write. */
const linesPerWrite = 1000

export function inspectCommand(): Command {
  const index = wholeNumber(1, Number.MAX_SAFE_INTEGER)
  return new Command('inspect')
    .description(
      'Shows the server, term, vote, log and snapshot in a data directory, and verifies every ' +
        'checksum. Without --live and --entries, it also checks a temporary copy of each SQLite ' +
        'database. Changes nothing. Exit status: 0 if all is correct, 1 if something is damaged ' +
        '(the message names the file and offset) or cannot be read.',
    )
    .argument('<dir>', 'the data directory of a server')
    .option('--entries', 'print the entries of the log instead, one JSON object per line')
    .option('--from <index>', 'index of the first entry to print', index, 1)
    .addOption(
      new Option('--to <index>', 'index of the last entry to print')
        .argParser(index)
        .default(Number.MAX_SAFE_INTEGER, 'the last one'),
    )
    .option('--json', 'print one JSON object')
    .option('--live', 'also read a directory in use; the last write may look unfinished')
    .action(async (dir: string, given: InspectFlags) => {
      const inspection = await inspect(dir, given.live ? 'show' : 'hint at --live')
      process.stdout.on('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'EPIPE') process.exit()
        else exitOnOutputError(error)
      })
      if (given.entries) await printEntries(inspection, given)
      else if (given.json) printLines([JSON.stringify(summaryJson(dir, inspection))])
      else printLines(summaryLines(dir, inspection))
      const problems = problemsOf(inspection)
      for (const problem of problems) complain('kontiki inspect', problem)
      const fileProblems =
        given.live || given.entries
          ? []
          : problemsOfFiles(
              checkFiles(new ReadOnlyDisk(dir), inspection, isBeingRebuilt(inspection)),
              [],
            )
      for (const { line } of fileProblems) complain('kontiki inspect', line)
      const isDamaged = fileProblems.some(({ weight }) => weight >= problemWeights.damaged)
      process.exitCode = problems.length > 0 || isDamaged ? 1 : 0
    })
}

async function printEntries({ log }: Inspection, { from, to }: InspectFlags): Promise<void> {
  const wanted = (log.value?.entries ?? []).filter(({ index }) => index >= from && index <= to)
  for (let at = 0; at < wanted.length; at += linesPerWrite) {
    const lines = wanted
      .slice(at, at + linesPerWrite)
      .map((entry) => JSON.stringify(entryJson(entry)))
    if (!printLines(lines)) await new Promise((resolve) => process.stdout.once('drain', resolve))
  }
}

/* The contents of a directory, as a few lines or as one JSON object. */

/** Returns one line per problem; none if all checksums are correct. */
export function problemsOf(inspection: Inspection): string[] {
  const { identity, cluster, log, snapshot, starts, terms } = inspection
  const parts = [identity, cluster, snapshot, log, starts, terms]
  const problems = parts.flatMap(({ problem }) => (problem === null ? [] : [problem.message]))
  return [...new Set(problems)]
}

export function isEmpty({ identity, log, snapshot, segments }: Inspection): boolean {
  const holdsNothing = [identity, log, snapshot].every(
    ({ value, problem }) => value === null && problem === null,
  )
  return holdsNothing && segments.length === 0
}

export function summaryLines(path: string, inspection: Inspection): string[] {
  if (isEmpty(inspection)) return [`${path} holds no log`]
  const { identity, cluster, log, snapshot, segments } = inspection
  const size = segments.reduce((sum, { bytes }) => sum + bytes, 0)
  return [
    identity.value === null
      ? 'server:    unknown'
      : `server:    ${identity.value.serverId}, log ${identity.value.logId}`,
    ...(cluster.value === null ? [] : [`cluster:   ${clusterText(cluster.value)}`]),
    ...(log.value === null ? ['log:       damaged'] : logLines(log.value)),
    `snapshot:  ${snapshotText(snapshot.value, snapshot.problem !== null)}`,
    `segments:  ${segments.length}, ${counted(size, 'byte')}`,
    ...notesOf(inspection).map((note) => `note:      ${note}`),
    problemsOf(inspection).length === 0 ? 'checksums: correct' : 'checksums: WRONG, see below',
  ]
}

function clusterText({ clusterId, backup }: ClusterRecord): string {
  return backup === undefined ? clusterId : `none yet; restored from backup ${backup}`
}

/** Describes a log without entries. A snapshot may cover all of them. */
export function noEntriesText({ lastIndex, lastTerm }: InspectedLog): string {
  if (lastIndex === 0) return 'no entries'
  return `no entries after the snapshot, which ends with entry ${lastIndex} of term ${lastTerm}`
}

function logLines(log: InspectedLog): string[] {
  const { currentTerm, votedFor, entries, lastIndex, lastTerm } = log
  const [first] = entries
  const range =
    first === undefined
      ? noEntriesText(log)
      : `entries ${first.index} to ${lastIndex} (${entries.length}), the last of term ${lastTerm}`
  return [
    `term:      ${currentTerm}, ${votedFor === null ? 'no vote' : `voted for ${votedFor}`}`,
    `log:       ${range}`,
    `members:   ${membersText(entries)}`,
  ]
}

/** Describes the latest configuration in the log. An earlier one may be in the snapshot. */
function membersText(entries: InspectedLog['entries']): string {
  const entry = entries.findLast(({ kind }) => kind === 'configuration')
  const configuration = entry === undefined ? null : decodeConfiguration(entry.command)
  if (entry === undefined || configuration === null) return 'none in these entries'
  return `${describeConfiguration(configuration)}, since entry ${entry.index}`
}

function snapshotText(snapshot: Snapshot | null, isDamaged: boolean): string {
  if (snapshot === null) return isDamaged ? 'damaged' : 'none'
  const { lastIndex, lastTerm, size } = snapshot
  const members = decodeConfiguration(snapshot.configuration)
  const who = members === null ? '' : `, ${describeConfiguration(members)}`
  return `through entry ${lastIndex} of term ${lastTerm}, ${counted(size, 'byte')}${who}`
}

function notesOf(inspection: Inspection): readonly string[] {
  const notes = inspection.log.value?.notes ?? []
  if (!isBeingRebuilt(inspection)) return notes
  const term = inspection.terms.value?.rebuildTerm
  return [
    ...notes,
    `the damaged log was discarded; the server votes again with an entry of term ${term} or later`,
  ]
}

/** Whether the server has discarded its damaged log, and has not received it again yet. */
export function isBeingRebuilt({ log, terms }: Inspection): boolean {
  if (terms.value === null) return false
  const { rebuildTerm, isClearing } = terms.value
  return isClearing || (log.value?.lastTerm ?? 0) < rebuildTerm
}

export function summaryJson(path: string, inspection: Inspection): object {
  const { identity, cluster, log, snapshot, segments } = inspection
  const { entries, ...state } = log.value ?? { entries: [] }
  return {
    directory: path,
    identity: identity.value,
    clusterId: cluster.value?.clusterId ?? null,
    ...(log.value === null ? { log: null } : { ...state, firstIndex: entries[0]?.index ?? null }),
    entries: entries.length,
    snapshot: snapshot.value === null ? null : snapshotJson(snapshot.value),
    segments,
    problems: problemsOf(inspection),
  }
}

function snapshotJson({ lastIndex, lastTerm, size, configuration }: Snapshot): object {
  const members = decodeConfiguration(configuration)
  const json = members === null ? null : configurationJson(members)
  return { lastIndex, lastTerm, size, configuration: json }
}

/*
 * Log entries as JSON, decoded by their kind. A command is decoded as one for the store or for an
 * additional state machine if possible, and is otherwise shown as bytes.
 */

export function entryJson(entry: Entry): object {
  const { index, term, kind, command } = entry
  return { index, term, kind, ...payloadJson(entry), bytes: command.length }
}

function payloadJson({ kind, command }: Entry): object {
  switch (kind) {
    case 'noop':
      return {}
    case 'command':
      return { command: commandJson(command) }
    case 'session':
      return { session: sessionJson(command) }
    case 'configuration': {
      const configuration = decodeConfiguration(command)
      const json = configuration === null ? bytesJson(command) : configurationJson(configuration)
      return { configuration: json }
    }
  }
}

function configurationJson(configuration: Configuration): object {
  const { voters, votersOld, learners, addresses } = configuration
  return { voters, votersOld, learners, addresses: Object.fromEntries(addresses) }
}

function sessionJson(bytes: Uint8Array): object {
  const session = decodeSessionCommand(bytes)
  if (session === null) return bytesJson(bytes)
  return session.kind === 'request'
    ? { ...session, command: commandJson(session.command) }
    : { ...session }
}

function commandJson(bytes: Uint8Array): unknown {
  const [by, rest] = splitPrincipal(bytes)
  const [machine, request] = splitMachineName(rest)
  if (machine !== '') {
    const user = by.kind === 'user' && { user: by.name }
    return { kind: 'machine', machine, ...user, command: bytesJson(request) }
  }
  const transactions = decodeTransactions(bytes)?.map(commandJson)
  if (transactions !== undefined) return { kind: 'transactions', transactions }
  const command = decodeStoreCommand(bytes)
  return command === null ? bytesJson(bytes) : valueJson(command)
}

/** Recursively converts byte arrays and bigints, which JSON cannot represent. */
function valueJson(value: unknown): unknown {
  if (isBytes(value)) return bytesJson(value)
  if (typeof value === 'bigint') return BigInt.asUintN(64, value).toString(16)
  if (Array.isArray(value)) return value.map(valueJson)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, valueJson(part)]))
}

/** Returns text if the bytes are valid UTF-8, and base64 otherwise. */
function bytesJson(bytes: Uint8Array): object {
  const text = utf8Decode(bytes)
  return text === null ? { base64: Buffer.from(bytes).toString('base64') } : { text }
}

/* Opening data directories, for commands that read them while no server runs. */

/**
 * What to do with a directory in use: reject it, with or without a hint at `--live`, or show it. If
 * it is shown, the server's current write may look incomplete.
 */
type InUsePolicy = 'refuse' | 'hint at --live' | 'show'

/** Reads the contents of a directory. Rejects with a one-line message for users. */
export async function inspect(path: string, inUse: InUsePolicy): Promise<Inspection> {
  requireDirectory(path)
  const holder = await directoryHolder(path)
  if (holder !== null && inUse !== 'show') {
    const hint = inUse === 'refuse' ? '' : ', or use --live to read it as it is now'
    throw new Error(`${path} is in use by ${holder}; stop it first${hint}`)
  }
  requireComplete(path)
  return inspectDirectory(new ReadOnlyDisk(path), crc32)
}

function requireDirectory(path: string): void {
  try {
    const stats = statSync(path)
    if (stats.isFile() && isBackupFile(path)) {
      const remedy = 'use kontiki restore to make a data directory from it'
      throw new Error(`it is a backup, not a data directory; ${remedy}`)
    }
    if (!stats.isDirectory()) throw new Error('it is not a directory')
  } catch (error) {
    throw new Error(`cannot read ${path}: ${systemReason(error)}`)
  }
}
