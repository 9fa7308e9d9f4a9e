/** `kontiki queue`: shows job queues, and pauses, resumes, retries and clears them. */
import { createInterface } from 'node:readline'
import { Argument, Command } from 'commander'
import { type Job, type JobState, jsonCodec, KontikiError, type Queue, Store } from 'kontiki'
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { quoted } from 'kontiki/internal/library'
import {
  announcementOf,
  checkIdentifier,
  clearableStates,
  jobStates,
  StoreClient,
  surveyQueues,
} from 'kontiki/internal/store-api'
import { accessSettings, addressList, type ClusterFlags, wholeNumber } from '../cli/arguments.ts'
import { complain, reasonFor } from '../cli/errors.ts'
import { printLines, tableLines } from '../cli/output.ts'
import { seconds } from '../diagnosis/findings.ts'
import { storeSubcommand } from './kv/run.ts'

interface QueueFlags extends ClusterFlags {
  readonly timeout: number
  readonly limit?: number
  readonly json?: true
  readonly yes?: true
}

interface Context {
  readonly command: Command
  readonly flags: QueueFlags
  readonly connection: StoreClient
  /** Returns the queue of the first argument. With an action, the audit log first records that. */
  open(action?: string): Promise<Queue>
}

/** The output with and without `--json`. */
type Reply = readonly [json: object, ...lines: string[]]

type Operation = (context: Context, ...given: string[]) => Promise<Reply>

export function queueCommand(): Command {
  const parent = new Command('queue').description(
    'Shows and controls the job queues of a store. Exit status: 0 done, 1 failed, 2 wrong usage, ' +
      '3 there is no such job. See docs/guide/queues.md.',
  )
  const add = (name: string, usage: string, what: string, operation: Operation): Command => {
    const command = storeSubcommand(name, what, 'each request').arguments(usage)
    parent.addCommand(command.option('--json', 'print one JSON object, also after a failure'))
    return command.action(() => run(command, operation))
  }
  const yes = ['--yes', 'do not ask for a confirmation'] as const
  add('list', '[queue]', 'Prints the counts of all queues, or of one.', list)
  add('jobs', '<queue>', 'Prints the jobs in one state.', jobs)
    .addArgument(new Argument('<state>', 'the state of the jobs').choices(jobStates))
    .option('--limit <number>', 'maximum number of jobs', wholeNumber(1, 10_000), 100)
  add('pause', '<queue>', 'Keeps all workers from taking jobs. Running jobs finish.', pause)
  add('resume', '<queue>', 'Ends a pause.', resume)
  add('retry', '<queue> <id>', 'Lets a failed job wait again.', retry)
  add('retry-all', '<queue>', 'Lets all failed jobs wait again.', retryAll)
  add('cancel', '<queue> <id>', 'Deletes a waiting, running or failed job.', cancel).option(...yes)
  add('clear', '<queue>', 'Deletes all jobs in one state.', clear)
    .addArgument(new Argument('<state>', 'the state of the jobs').choices(clearableStates))
    .option(...yes)
  return parent
}

async function run(command: Command, operation: Operation): Promise<void> {
  const flags = command.opts<QueueFlags>()
  const [name, target] = command.processedArgs
  for (const given of command.args) checkIdentifier('a name or an id', given)
  const settings = { servers: addressList(flags.servers), timeoutMs: flags.timeout }
  const connection = new StoreClient({ ...settings, ...accessSettings(flags) })
  let hasBegun = false
  const open = async (action?: string): Promise<Queue> => {
    if (action !== undefined) await connection.propose(announcementOf(name, action, target))
    hasBegun = action !== undefined
    return new Store(connection, jsonCodec()).queue(name)
  }
  try {
    const [json, ...lines] = await operation({ command, flags, connection, open }, name, target)
    if (flags.json || lines.length > 0) printLines(flags.json ? [JSON.stringify(json)] : lines)
  } catch (error) {
    if (!(error instanceof KontikiError)) throw error
    const [outcome, message] = [hasBegun ? error.outcome : 'notApplied', reasonFor(error)]
    const effect = outcome === 'notApplied' ? 'nothing was changed' : 'may have had an effect'
    printNotice(`${command.name()} failed, and ${effect}: ${message}`, 1)
    if (flags.json) printLines([JSON.stringify({ error: { code: error.code, outcome, message } })])
  } finally {
    await connection.close()
  }
}

function printNotice(line: string, exitStatus = 0): void {
  complain('kontiki queue', line)
  process.exitCode = exitStatus
}

async function confirm({ command, flags }: Context, what: string): Promise<void> {
  if (flags.yes) return
  if (!process.stdin.isTTY) command.error(`error: pass --yes to delete ${what}`, { exitCode: 2 })
  process.stderr.write(`Delete ${what}? [y/N] `)
  const input = createInterface({ input: process.stdin })
  const { value = '' } = await input[Symbol.asyncIterator]().next()
  input.close()
  if (!/^y(es)?$/i.test(value)) throw new KontikiError('ABORTED', 'notApplied', 'not confirmed')
}

async function list({ connection }: Context, name?: string): Promise<Reply> {
  const { rows: queues, isComplete } = await surveyQueues(connection, name)
  if (!isComplete) printNotice(`only the first ${queues.length} queues are listed`)
  const counts = [...jobStates, 'workers'] as const
  const columns = ['queue', 'state', ...counts, 'oldest'].map((title, at) => {
    return { title, align: at < 2 ? 'left' : 'right' } as const
  })
  const rows = queues.map((queue) => [
    printable(queue.name),
    queue.isPaused ? 'paused' : 'active',
    ...counts.map((count) => String(queue[count])),
    queue.oldest ? seconds(queue.oldest.dueForMs) : '-',
  ])
  return [{ queues, more: !isComplete }, ...tableLines(columns, rows)]
}

async function jobs({ open, flags }: Context, _: string, state: string): Promise<Reply> {
  const found: Job[] = []
  let more = false
  for await (const job of (await open()).jobs(state as JobState)) {
    more = found.length === flags.limit
    if (more) break
    found.push(job)
  }
  if (more) printNotice('there are more jobs: raise --limit')
  const short = (text = '-'): string => printable(text.replace(/^(.{60}).+/su, '$1…'))
  const rows = found.map(({ id, attempt, dueAt, input, result = input, error }) => {
    const due = new Date(dueAt).toJSON()
    return [printable(id), `${attempt}`, due, short(JSON.stringify(result)), short(error)]
  })
  const titles = ['id', 'attempts', 'due', state === 'done' ? 'result' : 'input', 'error']
  const columns = titles.map((title) => ({ title }))
  return [{ jobs: found, more }, ...tableLines(columns, rows)]
}

async function pause({ connection, open }: Context, name: string): Promise<Reply> {
  const [queue] = (await surveyQueues(connection, name)).rows
  if (!queue?.workers) printNotice(`${quoted(name)} has no worker; check that its name is right`)
  const changed = await (await open('pause')).pause()
  return [{ changed }, changed ? `paused ${name}` : `${name} was already paused`]
}

async function resume({ open }: Context, name: string): Promise<Reply> {
  const changed = await (await open('resume')).resume()
  return [{ changed }, changed ? `resumed ${name}` : `${name} was not paused`]
}

async function retry({ open }: Context, name: string, id: string): Promise<Reply> {
  if (await (await open('retry')).retry(id)) return [{ retried: 1 }, 'retried 1 job']
  printNotice(`${quoted(name)} has no failed job ${quoted(id)}`, 3)
  return [{ retried: 0 }]
}

async function retryAll({ open }: Context): Promise<Reply> {
  const retried = await (await open('retryAll')).retryAll()
  return [{ retried }, `retried ${counted(retried, 'job')}`]
}

async function cancel(context: Context, name: string, id: string): Promise<Reply> {
  await confirm(context, `the job ${quoted(id)} of ${quoted(name)}`)
  if (await (await context.open('cancel')).cancel(id)) return [{ deleted: 1 }, 'deleted 1 job']
  printNotice(`${quoted(name)} has no waiting, running or failed job ${quoted(id)}`, 3)
  return [{ deleted: 0 }]
}

async function clear(context: Context, name: string, given: string): Promise<Reply> {
  const state = given as (typeof clearableStates)[number]
  const counts = await (await context.open()).counts()
  await confirm(context, `${counted(counts[state], `${state} job`)} of ${quoted(name)}`)
  const deleted = await (await context.open('clear')).clear(state)
  return [{ deleted }, `deleted ${counted(deleted, 'job')}`]
}
