/**
 * `kontiki member`, `kontiki transfer` and `kontiki snapshot`: their options and output. The
 * library makes the changes.
 */

import { Argument, Command, InvalidArgumentError, Option } from 'commander'
import { type Admin, type GuideSettings, type Member, type MembersAnswer, openAdmin } from 'kontiki'
import { counted } from 'kontiki/internal/base/counted.js'
import {
  accessSettings,
  addressList,
  addressText,
  type ClusterFlags,
  duration,
  durationText,
  findStoreServer,
  readServers,
  timeoutOption,
  withClusterOptions,
} from '../cli/arguments.ts'
import { complain, reasonFor } from '../cli/errors.ts'
import { type Column, type Paint, printLines, tableLines } from '../cli/output.ts'
import { interruption } from '../cli/signals.ts'

interface MemberFlags extends ClusterFlags {
  readonly timeout?: number
  readonly stall?: number
  readonly force?: true
  readonly learner?: true
  readonly token?: boolean
  readonly json?: true
}

interface NamedServer {
  readonly id: string
  readonly address: string
}

type Members = MembersAnswer | { readonly joinToken: string }
type AdminAction = (admin: Admin, settings: GuideSettings & { force: boolean }) => Promise<Members>

/** The maximum of `--timeout`: one week. Without the option, a command has no time limit. */
const timeoutMaxMs = 7 * 24 * 3_600_000

const defaultStallMs = 30_000

export function memberCommand(): Command {
  return new Command('member')
    .description(
      'Shows and changes the members of a running cluster. A command that was interrupted can be ' +
        'repeated, and continues where it stopped. See docs/operations/membership.md.',
    )
    .addCommand(listCommand())
    .addCommand(addCommand())
    .addCommand(promoteCommand())
    .addCommand(removeCommand())
    .addCommand(updateCommand())
    .addCommand(replaceCommand())
}

export function transferCommand(): Command {
  return multiStepCommand('transfer', 'moves the leadership to another server, without an outage')
    .argument('[server]', 'the new leader (default: the most up-to-date voter)')
    .action((to: string | undefined, given: MemberFlags) => {
      return runAdminAction('transfer', given, (admin, settings) => {
        return admin.transferLeadership(to ?? null, settings)
      })
    })
}

function listCommand(): Command {
  return adminCommand('list', 'shows the members, as reported by the leader').action(
    (given: MemberFlags) => {
      return runAdminAction('member list', given, (admin) => {
        return admin.members(given.timeout === undefined ? {} : { timeoutMs: given.timeout })
      })
    },
  )
}

function addCommand(): Command {
  return memberAddingCommand('add', 'adds a server that is started with --join, as a voter')
    .addArgument(newServerArgument())
    .option('--learner', 'add it as a learner, without a vote (see promote)')
    .addOption(forceOption())
    .action(({ id, address }: NamedServer, given: MemberFlags) => {
      return runAdminAction('member add', given, async (admin, settings) => {
        if (await needsToken(admin, id, null, given, settings)) {
          return { joinToken: await admin.inviteServer(id, address, settings) }
        }
        return admin.addServer(id, address, { ...settings, votes: given.learner !== true })
      })
    })
}

function promoteCommand(): Command {
  return multiStepCommand('promote', 'makes a learner a voter, once it has caught up')
    .argument('<server>', 'the name of the server')
    .addOption(forceOption())
    .action((id: string, given: MemberFlags) => {
      return runAdminAction('member promote', given, (admin, settings) =>
        admin.promoteServer(id, settings),
      )
    })
}

function removeCommand(): Command {
  return multiStepCommand('remove', 'removes a server; a leader first hands over to another one')
    .argument('<server>', 'the name of the server')
    .addOption(forceOption())
    .action((id: string, given: MemberFlags) => {
      return runAdminAction('member remove', given, (admin, settings) => {
        return admin.removeServer(id, { ...settings, known: true })
      })
    })
}

function updateCommand(): Command {
  return multiStepCommand('update', 'records the new address of a server that has moved')
    .argument('<server>', 'the name of the server')
    .argument('<address>', 'its new address: host:port', addressText)
    .option('--force', 'also if the server does not answer at that address')
    .action((id: string, address: string, given: MemberFlags) => {
      return runAdminAction('member update', given, (admin, settings) => {
        return admin.updateServer(id, address, settings)
      })
    })
}

function replaceCommand(): Command {
  return memberAddingCommand('replace', 'replaces a server, running or not, with a new one')
    .argument('<old>', 'the name of the server to remove')
    .addArgument(newServerArgument())
    .addOption(forceOption())
    .action((old: string, { id, address }: NamedServer, given: MemberFlags) => {
      return runAdminAction('member replace', given, async (admin, settings) => {
        if (await needsToken(admin, id, old, given, settings)) {
          return { joinToken: await admin.inviteServer(id, address, settings) }
        }
        return admin.replaceServer(old, id, address, settings)
      })
    })
}

function adminCommand(name: string, description: string): Command {
  return withClusterOptions(new Command(name))
    .description(`${(description[0] ?? '').toUpperCase()}${description.slice(1)}.`)
    .option('--timeout <time>', 'time limit for the whole command', duration(1, timeoutMaxMs))
    .option('--json', 'print one JSON object')
}

function multiStepCommand(name: string, description: string): Command {
  return adminCommand(name, description).addOption(
    new Option('--stall <time>', 'give up after this time without progress')
      .argParser(duration(1, timeoutMaxMs))
      .default(defaultStallMs, durationText(defaultStallMs)),
  )
}

function memberAddingCommand(name: string, description: string): Command {
  return multiStepCommand(name, description)
    .option('--token', 'first print a token that the server needs to join (default with TLS)')
    .option('--no-token', 'accept the server that answers at the address')
}

/** Whether a join token must be printed first. The operator then runs the command again. */
async function needsToken(
  admin: Admin,
  id: string,
  replaced: string | null,
  { tls, token = tls !== undefined, stall = defaultStallMs, timeout = stall }: MemberFlags,
  { signal }: GuideSettings,
): Promise<boolean> {
  if (!token) return false
  const { members } = await admin.members({ timeoutMs: timeout, ...(signal && { signal }) })
  const names = members.map((member) => member.id)
  return !names.includes(id) && (replaced === null || names.includes(replaced))
}

function forceOption(): Option {
  return new Option('--force', 'also if too few of the new voters answer to form a majority')
}

function newServerArgument(): Argument {
  return new Argument('<server>', 'name and address of the new server: d=host:port').argParser(
    (text) => {
      const [server] = readServersOf(text)
      if (server !== undefined && server.id !== server.address) return server
      throw new InvalidArgumentError('It must be a name and an address, such as d=host:5004.')
    },
  )
}

function readServersOf(text: string): readonly NamedServer[] {
  try {
    const servers = readServers(text)
    return servers.length === 1 ? servers : []
  } catch {
    return []
  }
}

async function runAdminAction(name: string, given: MemberFlags, act: AdminAction): Promise<void> {
  const servers = addressList(given.servers)
  const signal = interruption()
  const admin = openAdmin({ servers, ...accessSettings(given) })
  try {
    const members = await act(admin, {
      signal,
      force: given.force === true,
      onProgress: (line) => complain(`kontiki ${name}`, line),
      ...(given.timeout === undefined ? {} : { timeoutMs: given.timeout }),
      ...(given.stall === undefined ? {} : { stallTimeoutMs: given.stall }),
    })
    if (given.json) printLines([JSON.stringify(members)])
    else if ('joinToken' in members) {
      const next = 'start the server with --join and this --join-token, then repeat this command'
      complain(`kontiki ${name}`, next)
      printLines([members.joinToken])
    } else printLines((paint) => memberLines(members, paint))
  } catch (error) {
    signal.throwIfAborted()
    throw error
  } finally {
    await admin.close()
  }
}

/* The table of members. */

const columns: readonly Column[] = [
  { title: 'server' },
  { title: 'address' },
  { title: 'part' },
  { title: 'entries', align: 'right' },
  { title: 'lag', align: 'right' },
  { title: 'answered' },
]

/** Returns the table, and a line for each change that is not complete. */
export function memberLines(view: MembersAnswer, paint: Paint): string[] {
  const rows = view.members.map((member) => memberRow(member, view, paint))
  const lines = tableLines(columns, rows, paint)
  const moved = view.members.flatMap(({ id, address, movedTo }) => {
    if (movedTo === null) return []
    const remedy = `kontiki member update ${id} ${movedTo}`
    return [
      `${id} has moved, but the configuration still has ${address || 'no address'}; run ${remedy}`,
    ]
  })
  const remarks = view.isSettled ? moved : ['a membership change is still in progress', ...moved]
  return remarks.length === 0 ? lines : [...lines, '', ...remarks]
}

function memberRow(
  member: Member,
  { leaderId, lastLogIndex }: MembersAnswer,
  paint: Paint,
): string[] {
  const { id, address, movedTo, part, matchIndex } = member
  return [
    id,
    movedTo ?? address,
    id === leaderId ? paint('green', `${part}, leads`) : part,
    String(matchIndex),
    String(lastLogIndex - matchIndex),
    id === leaderId ? '' : lastAnswerText(member),
  ]
}

function lastAnswerText({ silentMs }: Member): string {
  if (silentMs === null) return 'never'
  return silentMs < 1000 ? 'just now' : `${Math.floor(silentMs / 1000)} s ago`
}

/* `kontiki snapshot`: makes servers take a snapshot now, and prints what it covers. */

interface SnapshotFlags extends ClusterFlags {
  readonly timeout: number
  readonly json?: true
}

const defaultTimeoutMs = 60_000

export function snapshotCommand(): Command {
  return withClusterOptions(new Command('snapshot'))
    .description(
      'Makes servers take a snapshot now, one after the other, and trim their logs. Servers also ' +
        'do this by themselves as their logs grow.',
    )
    .argument('[servers...]', 'names of the servers (default: all of --servers)')
    .addOption(timeoutOption('time limit for each server', defaultTimeoutMs, 24 * 3_600_000))
    .option('--json', 'print one JSON object per server')
    .action((names: readonly string[], given: SnapshotFlags) => snapshot(names, given))
}

async function snapshot(names: readonly string[], given: SnapshotFlags): Promise<void> {
  const all = readServers(given.servers)
  const chosen = names.length === 0 ? all : names.map((name) => findStoreServer(all, name))
  const signal = interruption()
  const admin = openAdmin({
    servers: all.map(({ address }) => address),
    ...accessSettings(given),
  })
  try {
    for (const { id: name, address } of chosen) {
      try {
        const taken = await admin.takeSnapshot(address, { timeoutMs: given.timeout, signal })
        const { id, snapshotIndex, snapshotBytes } = taken
        const line = `${id}: snapshot to entry ${snapshotIndex}, ${counted(snapshotBytes, 'byte')}`
        printLines([given.json ? JSON.stringify(taken) : line])
      } catch (error) {
        signal.throwIfAborted()
        complain('kontiki snapshot', `${name}: ${reasonFor(error)}`)
        process.exitCode = 1
      }
    }
  } finally {
    await admin.close()
  }
}
