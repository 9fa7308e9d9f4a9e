/**
 * `kontiki kv lease`, `lock` and `elect`: commands that hold a lease, a lock or the leadership of
 * an election, often while they run another program.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants } from 'node:os'
import { Command, InvalidArgumentError, Option } from 'commander'
import { type HeldLock, LockLostError, StoreError } from 'kontiki'
import { withAnySignal } from 'kontiki/internal/api/calls/index.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { isWindows } from 'kontiki/internal/cluster/disk/index.js'
import { randomLeaseId } from 'kontiki/internal/store/connection/index.js'
import { unexpected } from 'kontiki/internal/store/protocol/index.js'
import { duration } from '../../cli/arguments.ts'
import { printLines } from '../../cli/output.ts'
import { Interrupted, sleep } from '../../cli/signals.ts'
import {
  type KvReply,
  type KvSettings,
  kvSubcommand,
  missingReply,
  type OperationContext,
  run,
  successReply,
} from './run.ts'

const hourMs = 60 * 60_000

/** Parses a time to live, which is in whole seconds. */
function ttlSeconds(text: string): number {
  return Math.ceil(duration(1000, 24 * hourMs)(text) / 1000)
}

/* Leases. */

/** Parses the id of a lease, in hexadecimal as `lease grant` prints it. */
export function leaseId(text: string): bigint {
  if (/^[0-9a-f]{1,16}$/i.test(text)) return BigInt.asIntN(64, BigInt(`0x${text}`))
  throw new InvalidArgumentError('It must be the id of a lease, such as 2d8257079fa1bc0c.')
}

function idText(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16)
}

export function leaseCommand(): Command {
  const command = new Command('lease').description(
    'Grants, renews and ends leases. When a lease ends, its keys are deleted (put --lease).',
  )
  const grant = kvSubcommand('grant', 'Grants a lease, and prints its id.')
    .argument('<ttl>', 'how long it lasts if it is not renewed, such as 60s', ttlSeconds)
    .action((ttl: number, given: KvSettings) =>
      run(given, 'lease grant', `${ttl}s`, true, (context) => grantLease(context, ttl)),
    )
  const keepAlive = kvSubcommand('keep-alive', 'Renews a lease until it is interrupted.', false)
    .argument('<id>', 'the id of the lease', leaseId)
    .option('--once', 'renew it once')
    .action((id: bigint, given: KvSettings & { once?: true }) =>
      run(given, 'lease keep-alive', idText(id), false, (context) => {
        return renewLease(context, id, given.once === true)
      }),
    )
  const revoke = kvSubcommand('revoke', 'Ends a lease, and deletes its keys.')
    .argument('<id>', 'the id of the lease', leaseId)
    .action((id: bigint, given: KvSettings) =>
      run(given, 'lease revoke', idText(id), true, (context) => revokeLease(context, id)),
    )
  const list = kvSubcommand('list', 'Prints the ids of all leases.').action((given: KvSettings) =>
    run(given, 'lease list', '', false, listLeases),
  )
  for (const one of [grant, keepAlive, revoke, list]) command.addCommand(one)
  return command
}

async function grantLease(
  { connection, settings }: OperationContext,
  ttl: number,
): Promise<KvReply> {
  const id = randomLeaseId()
  await connection.propose({ kind: 'grantLease', leaseId: id, ttlSeconds: ttl }, settings())
  return successReply(`${idText(id)}\n`, { kind: 'granted', lease: idText(id), ttlSeconds: ttl })
}

async function renewLease(
  { connection, settings, signal }: OperationContext,
  id: bigint,
  isOnce: boolean,
): Promise<KvReply> {
  for (;;) {
    try {
      const lease = await connection.ask({ kind: 'renewLease', leaseId: id }, settings())
      if (lease.kind !== 'lease') return unexpected(lease)
      const { ttlSeconds } = lease
      if (isOnce) return successReply('', { kind: 'renewed', lease: idText(id), ttlSeconds })
      await sleep((ttlSeconds * 1000) / 3, signal)
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      if (error.code === 'leaseNotFound') return missingLeaseReply(id)
      // Retry after `notLeader`, which means that the leader has just changed.
      if (error.code !== 'notLeader') throw error
      await sleep(100, signal)
    }
  }
}

async function revokeLease(
  { connection, settings }: OperationContext,
  id: bigint,
): Promise<KvReply> {
  try {
    await connection.propose({ kind: 'revokeLease', leaseId: id, term: null }, settings())
    return successReply('revoked\n', { kind: 'revoked', lease: idText(id) })
  } catch (error) {
    if (error instanceof StoreError && error.code === 'leaseNotFound') return missingLeaseReply(id)
    throw error
  }
}

async function listLeases({ connection, settings }: OperationContext): Promise<KvReply> {
  const leases = (await connection.leaseIds(settings())).leaseIds.map(idText)
  return successReply(leases.map((id) => `${id}\n`).join(''), { kind: 'leases', leases })
}

function missingLeaseReply(id: bigint): KvReply {
  return missingReply(`lease ${idText(id)}`, { kind: 'absent', lease: idText(id) })
}

/* Locks and elections. */

interface LockSettings extends KvSettings {
  readonly ttl: number
}

function lockingCommand(name: string, what: string): Command {
  return kvSubcommand(name, what, false)
    .argument('<name>')
    .argument('[command...]', 'after --: a program with its arguments')
    .addOption(
      new Option('--ttl <time>', 'how long it lasts if this program fails')
        .argParser(ttlSeconds)
        .default(10, '10s'),
    )
}

export function lockCommand(): Command {
  return lockingCommand(
    'lock',
    'Waits for a lock, and holds it while a command runs, or until it is interrupted. The exit ' +
      'status is that of the command, which finds the fencing token in KONTIKI_FENCING_TOKEN. ' +
      'If the lock is lost, the command gets SIGTERM, and the exit status is 1.',
  )
    .addOption(
      new Option('--timeout <time>', 'how long to wait for the lock (default: without limit)') //
        .argParser(duration(1, 24 * hourMs)),
    )
    .action((name: string, command: string[], given: LockSettings) =>
      run(given, 'lock', name, false, (context) => lock(context, name, command, given)),
    )
}

async function lock(
  context: OperationContext,
  name: string,
  command: readonly string[],
  { ttl, timeout }: LockSettings,
): Promise<KvReply> {
  const ended = context.signal
  const limit = timeout === undefined ? undefined : AbortSignal.timeout(timeout)
  const what = `the lock ${name}`
  let isHeld = false
  const action = (lock: HeldLock): Promise<KvReply> => {
    isHeld = true
    return runWhileHeld(context, what, lock, command)
  }
  try {
    return await withAnySignal([ended, limit], (signal) => {
      return context.store.lock(name, action, { ttl: `${ttl}s`, signal })
    })
  } catch (error) {
    if (error instanceof LockLostError) return ownershipLostReply(what)
    if (isHeld || ended.aborted || limit?.aborted !== true) throw error
    return { output: '', json: { kind: 'busy', name }, complaint: `another client holds ${name}` }
  }
}

export function electCommand(): Command {
  return lockingCommand(
    'elect',
    'Participates in an election. Runs a command while it is the leader, or leads until it is ' +
      'interrupted. If it is no longer the leader, it stops the command, and starts it again ' +
      'after the next election.',
  )
    .option('--candidate <text>', 'name of this candidate (default: the host and the process)')
    .option('--observe', 'only print the leader, and then each new one')
    .action((name: string, command: string[], given: ElectionSettings) =>
      run(given, 'elect', name, false, (context) => {
        if (given.observe === true) return observe(context, name)
        const { ttl, candidate } = given
        return context.store
          .election(name)
          .run((leadership) => runWhileHeld(context, `the election ${name}`, leadership, command), {
            ...{ ttl: `${ttl}s`, signal: context.signal },
            ...(candidate === undefined ? {} : { candidate }),
          })
      }),
    )
}

interface ElectionSettings extends LockSettings {
  readonly candidate?: string
  readonly observe?: true
}

async function observe({ store, isJson, signal }: OperationContext, name: string): Promise<never> {
  for await (const leader of store.election(name).observe({ signal })) {
    if (isJson) printLines([JSON.stringify(leader)])
    else if (leader === null) printLines(['no leader'])
    else process.stdout.write(`${printable(leader.candidate)}\t${leader.fencingToken}\n`)
  }
  throw signal.reason
}

/** Runs a program while a lock or leadership is held. Without a program, waits for a signal. */
async function runWhileHeld(
  { isJson, signal }: OperationContext,
  what: string,
  { fencingToken, signal: lost }: HeldLock,
  command: readonly string[],
): Promise<KvReply> {
  const status = await withAnySignal([signal, lost], async (ended) => {
    if (command.length > 0) {
      return runProgram(command, { KONTIKI_FENCING_TOKEN: String(fencingToken) }, ended)
    }
    process.stdout.write(`${isJson ? JSON.stringify({ fencingToken }) : fencingToken}\n`)
    if (!ended.aborted) await once(ended, 'abort')
    signal.throwIfAborted()
    return 1
  })
  if (lost.aborted && !signal.aborted) return ownershipLostReply(what)
  return { output: '', json: null, complaint: null, status }
}

function ownershipLostReply(what: string): KvReply {
  return { output: '', json: null, complaint: `${what} was lost`, status: 1 }
}

/** Runs a program, and stops it when the signal aborts. Resolves with its exit status. */
async function runProgram(
  [file = '', ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
  ended: AbortSignal,
): Promise<number> {
  const child = spawn(file, args, { stdio: 'inherit', env: { ...process.env, ...env } })
  const stop = (): void => {
    const { reason } = ended
    const name = reason instanceof Interrupted ? reason.signal : 'SIGTERM'
    // Windows cannot send SIGHUP, but itself ends all programs of a console window that is closed.
    if (name === 'SIGHUP' && isWindows()) return
    // A terminal already sends Ctrl-C to the child too.
    if (name !== 'SIGINT' || !process.stdin.isTTY) child.kill(name)
  }
  if (ended.aborted) stop()
  else ended.addEventListener('abort', stop, { once: true })
  try {
    const [status, signal] = await once(child, 'exit')
    return status ?? 128 + constants.signals[signal as NodeJS.Signals]
  } catch (error) {
    const remedy = isWindows() ? '; a batch file such as npm needs cmd /c before its name' : ''
    throw new Error(`cannot run ${file}: ${(error as NodeJS.ErrnoException).code}${remedy}`)
  } finally {
    ended.removeEventListener('abort', stop)
  }
}
