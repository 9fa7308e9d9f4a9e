/** `kontiki queue`: shows job queues, and pauses, resumes, retries and clears them. */
import { createInterface } from 'node:readline'
import { Argument, Command } from 'commander'
import { type Job, type JobFilter, jsonCodec, KontikiError, type Queue, Store } from 'kontiki'
import { quoted } from 'kontiki/internal/api/settings/index.js'
import { counted } from 'kontiki/internal/base/counted.js'
import { OptionError } from 'kontiki/internal/base/options.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import {
  announcementOf,
  checkIdentifier,
  clearableStates,
  jobFilters,
  jobStates,
  surveyQueues,
} from 'kontiki/internal/store/queues/index.js'
import { accessSettings, addressList, type ClusterFlags, wholeNumber } from '../cli/arguments.ts'
import { complain, reasonFor } from '../cli/errors.ts'
import { printLines, tableLines } from '../cli/output.ts'
import { seconds } from '../diagnosis/findings.ts'
import { storeSubcommand } from './kv/run.ts'

interface QueueFlags extends ClusterFlags {
  readonly timeout: number
  readonly limit: number
  readonly offset?: number
  readonly newestFirst?: true
  readonly stack?: true
  readonly json?: true
  readonly yes?: true
}

interface Context {
  readonly flags: QueueFlags
  readonly connection: StoreClient
  /** Returns the queue of the first argument. With an action, the audit log first records that. */
  open(action?: string): Promise<Queue>
}

/** The output with and without `--json`. */
type Reply = readonly [json: object, ...lines: string[]]

type Operation = (context: Context, ...given: string[]) => Promise<Reply>

const counts = [...jobStates, 'workers'] as const

const stateHelp =
  'the state of the jobs. A waiting job is due or delayed, and a delayed one can be retrying'

export function queueCommand(): Command {
  const parent = new Command('queue').description(
    'Shows and controls the job queues of a store. Exit status: 0 done, 1 failed, 2 wrong usage, ' +
      '3 pause has found no such queue. See docs/guide/queues.md.',
  )
  const add = (name: string, usage: string, what: string, operation: Operation): Command => {
    const command = storeSubcommand(name, what, 'each request').arguments(usage)
    parent.addCommand(command.option('--json', 'print one JSON object, also after a failure'))
    return command.action(() => run(command, operation))
  }
  add('list', '[queue]', 'Prints the counts of all queues, or of one.', list)
  add('jobs', '<queue>', 'Prints the jobs in one state.', jobs)
    .addArgument(new Argument('<state>', stateHelp).choices(jobFilters))
    .option('--limit <number>', 'maximum number of jobs', wholeNumber(1, 10_000), 100)
    .option('--offset <number>', 'number of jobs to skip', wholeNumber(0, 1_000_000_000))
    .option('--newest-first', 'begin with the job that has reached its state last')
    .option('--stack', 'also print the stack trace of each failed job')
  add('pause', '<queue>', 'Keeps all workers from taking jobs. Running jobs finish.', pause)
  add('resume', '<queue>', 'Ends a pause.', resume)
  add('retry-all', '<queue>', 'Lets all failed jobs wait again.', retryAll)
  add('clear', '<queue>', 'Deletes all jobs in one state.', clear)
    .addArgument(new Argument('<state>', 'the state of the jobs').choices(clearableStates))
    .option('--yes', 'do not ask for a confirmation')
  return parent
}

async function run(command: Command, operation: Operation): Promise<void> {
  const flags = command.opts<QueueFlags>()
  const [name, target] = command.processedArgs
  const settings = { servers: addressList(flags.servers), timeoutMs: flags.timeout }
  const connection = new StoreClient({ ...settings, ...accessSettings(flags) })
  let hasBegun = false
  const open = async (action?: string): Promise<Queue> => {
    if (action !== undefined) await connection.propose(announcementOf(name, action, target))
    hasBegun = action !== undefined
    return new Store(connection, jsonCodec()).queue(name)
  }
  try {
    if (name !== undefined) checkIdentifier('the name of a queue', name)
    const [json, ...lines] = await operation({ flags, connection, open }, name, target)
    if (flags.json || lines.length > 0) printLines(flags.json ? [JSON.stringify(json)] : lines)
  } catch (error) {
    if (!(error instanceof KontikiError)) throw error
    const [outcome, message] = [hasBegun ? error.outcome : 'notApplied', reasonFor(error)]
    const status = error instanceof OptionError ? 2 : 1
    const effect = outcome === 'notApplied' ? 'nothing was changed' : 'may have had an effect'
    printNotice(`${command.name()} failed, and ${effect}: ${message}`, status)
    if (flags.json) printLines([JSON.stringify({ error: { code: error.code, outcome, message } })])
  } finally {
    await connection.close()
  }
}

async function exists(connection: StoreClient, name: string): Promise<boolean> {
  const { rows } = await surveyQueues(connection, name)
  return rows.some((queue) => queue.isPaused || counts.some((count) => queue[count] > 0))
}

/** A mistyped name looks like an empty queue, so a command that finds nothing still succeeds. */
async function hintIfUnknown(connection: StoreClient, name: string): Promise<void> {
  if (await exists(connection, name).catch(() => true)) return
  printNotice(unknownQueueText(name))
}

function unknownQueueText(name: string): string {
  return `no queue ${quoted(name)} has jobs or workers: check the name with kontiki queue list`
}

function printNotice(line: string, exitStatus = 0): void {
  complain('kontiki queue', line)
  process.exitCode = exitStatus
}

async function confirm(what: string): Promise<void> {
  if (!process.stdin.isTTY) throw new OptionError('--yes', `is needed to delete ${what}`)
  process.stderr.write(`Delete ${what}? [y/N] `)
  const input = createInterface({ input: process.stdin })
  const { value = '' } = await input[Symbol.asyncIterator]().next()
  input.close()
  if (!/^y(es)?$/i.test(value)) throw new KontikiError('ABORTED', 'notApplied', 'not confirmed')
}

async function list({ connection }: Context, name?: string): Promise<Reply> {
  const { rows: queues, isComplete } = await surveyQueues(connection, name)
  if (!isComplete) printNotice(`only the first ${queues.length} queues are listed`)
  if (name !== undefined) await hintIfUnknown(connection, name)
  const columns = ['queue', 'state', ...counts, 'oldest', 'delayed'].map((title, at) => {
    return { title, align: at < 2 ? 'left' : 'right' } as const
  })
  const rows = queues.map((queue) => [
    printable(queue.name),
    queue.isPaused ? 'paused' : 'active',
    ...counts.map((count) => String(queue[count])),
    queue.oldest ? seconds(queue.oldest.dueForMs) : '-',
    String(queue.delayed),
  ])
  return [{ queues, more: !isComplete }, ...tableLines(columns, rows)]
}

async function jobs(
  { connection, open, flags }: Context,
  name: string,
  state: string,
): Promise<Reply> {
  const { limit, offset = 0, newestFirst } = flags
  const page = { limit: limit + 1, offset, newestFirst }
  const found: Job[] = []
  for await (const job of (await open()).jobs(state as JobFilter, page)) found.push(job)
  const more = found.splice(limit).length > 0
  if (more) printNotice(`there are more jobs: raise --limit, or pass --offset ${offset + limit}`)
  if (found.length === 0) await hintIfUnknown(connection, name)
  const stacks = flags.stack ? found.flatMap(stackLines) : []
  return [{ jobs: found, more }, ...jobLines(found, state), ...stacks]
}

/** Returns a table of jobs. It has columns for names and for progress only if a job has them. */
function jobLines(found: readonly Job[], state: string): string[] {
  const short = (text = '-'): string => printable(text.replace(/^(.{60}).+/su, '$1…'))
  const value = state === 'done' ? 'result' : 'input'
  const cells: Record<string, (job: Job) => string> = {
    id: ({ id }) => printable(id),
    name: ({ name }) => short(name),
    attempts: ({ attempt }) => `${attempt}`,
    due: ({ dueAt }) => new Date(dueAt).toJSON(),
    progress: ({ progress }) => short(JSON.stringify(progress)),
    [value]: (job) => short(JSON.stringify(job[value])),
    error: ({ error, resultError }) => short(error ?? resultError),
  }
  const shown = Object.entries(cells).filter(([title]) => {
    return (title !== 'name' && title !== 'progress') || found.some((job) => title in job)
  })
  const columns = shown.map(([title]) => ({ title }))
  const rows = found.map((job) => shown.map(([, cellOf]) => cellOf(job)))
  return tableLines(columns, rows)
}

function stackLines({ id, stack }: Job): string[] {
  if (stack === undefined) return []
  return ['', `${printable(id)}:`, ...stack.split('\n').map((line) => `  ${printable(line)}`)]
}

async function pause({ connection, open }: Context, name: string): Promise<Reply> {
  if (!(await exists(connection, name))) {
    printNotice(unknownQueueText(name), 3)
    return [{ changed: false }]
  }
  const changed = await (await open('pause')).pause()
  return [{ changed }, changed ? `paused ${name}` : `${name} was already paused`]
}

async function resume({ connection, open }: Context, name: string): Promise<Reply> {
  const changed = await (await open('resume')).resume()
  if (!changed) await hintIfUnknown(connection, name)
  return [{ changed }, changed ? `resumed ${name}` : `${name} was not paused`]
}

async function retryAll({ connection, open }: Context, name: string): Promise<Reply> {
  const retried = await (await open('retryAll')).retryAll()
  if (retried === 0) await hintIfUnknown(connection, name)
  return [{ retried }, `retried ${counted(retried, 'job')}`]
}

async function clear(
  { connection, flags, open }: Context,
  name: string,
  given: string,
): Promise<Reply> {
  const state = given as (typeof clearableStates)[number]
  const count = (await (await open()).counts())[state]
  if (!flags.yes) await confirm(`${counted(count, `${state} job`)} of ${quoted(name)}`)
  const deleted = await (await open('clear')).clear(state)
  if (deleted === 0) await hintIfUnknown(connection, name)
  return [{ deleted }, `deleted ${counted(deleted, 'job')}`]
}
