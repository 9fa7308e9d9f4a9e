/**
 * `kontiki tour`: three instances of a small service, their console, and a prompt that kills and
 * restarts them.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { paintFor, tableLines } from '@kontiki/server/internal/cli/output.js'
import { Interrupted, interruption } from '@kontiki/server/internal/cli/signals.js'
import {
  freePorts,
  orAborted,
  Terminal,
  waitUntil,
} from '@kontiki/testing/internal/process/index.js'
import { Command } from 'commander'
import { connectStore } from 'kontiki'
import { printable } from 'kontiki/internal/base/printable.js'
import { openBrowser, TourConsole } from './console.ts'
import { Instance, type Running, ttl } from './instance.ts'
import type { Report } from './service.ts'

const ids = ['a', 'b', 'c']

/** The words that name an instance by what it is doing. */
const roles = new Map<string, (running: Running) => boolean>([
  ['leader', ({ isLeader }) => isLeader],
  ['holder', ({ hasLock }) => hasLock],
  ['worker', ({ job }) => job !== null],
])

const introduction = [
  'Three instances of a Node.js service run without any other server. They share',
  '  a counter   each instance adds 1 every second       store.increment',
  '  a lock      one instance at a time sends invoices   store.lock',
  '  two tasks   one instance gets each run              store.every',
  '  a queue     a job survives the kill of its worker   store.queue',
]

const help = [
  'kill a        kill -9 an instance: a, b or c',
  'kill leader   kill the leader of the cluster',
  'kill holder   kill the instance that holds the lock',
  'kill worker   kill the instance that is running a job',
  'start [a]     start the stopped instances, or one of them, with their data',
  'status        show the instances and the counter',
  'exit          stop all instances and delete their data; Ctrl-C does the same',
]

const completions = [
  ...[...ids, ...roles.keys()].map((name) => `kill ${name}`),
  ...ids.map((id) => `start ${id}`),
  ...['status', 'help', 'exit'],
]

/** How long a word waits for the next leader, holder or worker, or for the value of the counter. */
const patienceMs = 10_000

class Tour {
  readonly #addresses: Readonly<Record<string, string>>
  readonly #signal: AbortSignal
  readonly #instances: readonly Instance[]
  readonly #paint = paintFor(process.stdout)
  readonly #leaving = new AbortController()
  /** Null until the introduction is printed. Events are kept until then. */
  #terminal: Terminal | null = null
  readonly #early: string[] = []

  constructor(addresses: Readonly<Record<string, string>>, folder: string, signal: AbortSignal) {
    this.#addresses = addresses
    this.#signal = AbortSignal.any([signal, this.#leaving.signal])
    const servers = ids.map((id) => `${id}=${addresses[id]}`).join(',')
    this.#instances = ids.map((id) => {
      return new Instance(id, servers, folder, {
        reported: (instance, report) => this.#hear(instance, report),
        died: (instance, how) => this.#event(instance, this.#paint('red', `has ended: ${how}`)),
      })
    })
  }

  /** Runs until the input ends or the signal aborts. All instances have ended afterwards. */
  async run(opensBrowser: boolean): Promise<void> {
    const page = new TourConsole(this.#instances, this.#addresses, (line) => this.#perform(line))
    try {
      process.stdout.write(`${this.#paint('dim', 'starting three instances…')}\n`)
      await orAborted(Promise.all(this.#instances.map((one) => one.start())), this.#signal)
      await this.#waitFor(() => this.#instances.every(({ increments }) => increments > 0))
      const url = await page.open()
      if (opensBrowser) openBrowser(url)
      await this.#readInput(url)
    } catch (error) {
      if (!this.#leaving.signal.aborted) throw error
    } finally {
      this.#terminal?.close()
      this.#terminal = null
      // Otherwise an open pipe would keep this process alive.
      process.stdin.destroy()
      await Promise.all([page.close(), ...this.#instances.map((one) => one.kill())])
    }
  }

  async #readInput(url: string): Promise<void> {
    const terminal = new Terminal({
      input: process.stdin,
      output: process.stdout,
      errors: process.stdout,
      prompt: '> ',
      words: completions,
      // In raw mode, Ctrl-C does not send a signal by itself.
      // On Windows, a real signal would end the process without calling its listeners.
      interrupted: () => process.emit('SIGINT', 'SIGINT'),
    })
    this.#terminal = terminal
    const advice =
      'Try: kill worker, start, kill holder, start, kill leader. Also: status, help, exit.'
    this.#tell('', ...introduction, '', `The console: ${url}`, advice, '', ...this.#early)
    const execute = async (line: string): Promise<void> => {
      await this.#perform(line).catch((error: Error) => {
        if (!this.#signal.aborted) this.#tell(error.message)
      })
      this.#signal.throwIfAborted()
    }
    await orAborted(terminal.run(execute), this.#signal)
  }

  async #perform(line: string): Promise<void> {
    this.#signal.throwIfAborted()
    const [word = '', ...rest] = line.trim().split(/\s+/)
    const name = rest.join(' ')
    if (word === 'kill') await this.#kill(await this.#find(name))
    else if (word === 'start') await this.#start(name)
    else if (word === 'status') await this.#status()
    else if (word === 'help') this.#tell(...help)
    else if (word === 'exit' || word === 'quit') this.#leaving.abort()
    else if (word !== '') throw new Error(`there is no command ${quoted(word)}: type help`)
  }

  async #find(name: string): Promise<Instance> {
    const hasRole = roles.get(name)
    if (hasRole === undefined) {
      const instance = this.#instances.find(({ id }) => id === name)
      if (instance !== undefined) return instance
      throw new Error(`name an instance: ${ids.join(', ')}, leader, holder or worker`)
    }
    const find = () => this.#instances.find(({ running }) => running !== null && hasRole(running))
    await this.#waitFor(() => find() !== undefined || !this.#hasMajority)
    const found = find()
    if (found === undefined) throw new Error(`there is no ${name} at the moment`)
    return found
  }

  async #kill(instance: Instance): Promise<void> {
    const { id, running } = instance
    if (running === null) throw new Error(`${id} is not running: type start ${id}`)
    await instance.kill()
    const left = this.#running.map((one) => one.id)
    const notes = [
      `${left.join(' and ')} are a majority, so the service continues.`,
      running.isLeader && `${id} was the leader, so the others elect a new leader.`,
      running.hasLock && `${id} held the lock, which passes on after its ttl of ${ttl}.`,
      running.job !== null &&
        `${id} was running the job "${running.job}", ` +
          `which another instance takes over after ${ttl}.`,
    ]
    const outage = 'No majority is left, so the service waits. No data is lost. Type start.'
    this.#event(instance, this.#paint('red', `is killed (process ${running.program.child.pid})`))
    this.#tell(...(this.#hasMajority ? notes.filter((note) => note !== false) : [outage]))
  }

  async #start(name: string): Promise<void> {
    const named = name === '' ? this.#instances : [await this.#find(name)]
    const stopped = named.filter(({ running }) => running === null)
    if (stopped.length === 0) throw new Error(`${name || 'each instance'} is already running`)
    const start = async (instance: Instance): Promise<void> => {
      await instance.start()
      this.#event(instance, this.#paint('green', 'runs again, with its data from the disk'))
    }
    await Promise.all(stopped.map(start))
  }

  async #status(): Promise<void> {
    const rows = this.#instances.map(({ id, running, increments }) => {
      const role = running?.isLeader ? this.#paint('green', 'leader') : 'running'
      const state = running === null ? this.#paint('red', 'stopped') : role
      const pid = String(running?.program.child.pid ?? '-')
      const lock = running?.hasLock ? 'holds it' : '-'
      return [id, pid, state, lock, running?.job ?? '-', String(increments)]
    })
    const titles = ['instance', 'process', 'state', 'lock', 'job', 'increments']
    const columns = titles.map((title) => ({ title }))
    this.#tell(...tableLines(columns, rows, this.#paint), await this.#counterLine())
  }

  /** The counter can be higher than the sum: an instance may be killed before its confirmation. */
  async #counterLine(): Promise<string> {
    if (!this.#hasMajority) return 'The counter cannot be read without a majority.'
    const sum = this.#instances.reduce((sum, { increments }) => sum + increments, 0)
    const store = connectStore({ servers: this.#addresses, timeoutMs: patienceMs })
    const entry = await store.get('visits', { signal: this.#signal }).finally(() => store.close())
    return `The counter is at ${entry?.value ?? 0}, after ${sum} confirmed increments.`
  }

  #hear(instance: Instance, report: Report): void {
    const tell = (text: string): void => this.#event(instance, text)
    if (report.kind === 'role' && report.isLeader) {
      tell(this.#paint('green', 'is elected leader of the cluster'))
    } else if (report.kind === 'locked') {
      tell(`holds the lock "invoices" ${this.#paint('dim', `(token ${report.fencingToken})`)}`)
    } else if (report.kind === 'ran') {
      const slot = this.#paint('dim', `(due ${clockTime(report.slotAt)})`)
      tell(`runs the task "${report.task}": ${report.result} ${slot}`)
    } else if (report.kind === 'jobStarted') {
      const again = this.#paint('green', `takes over the job "${report.job}"`)
      const attempt = this.#paint('dim', `(attempt ${report.attempt})`)
      tell(report.attempt === 1 ? `starts the job "${report.job}"` : `${again} ${attempt}`)
    } else if (report.kind === 'jobEnded') {
      tell(`${report.isFinished ? 'finishes' : 'interrupts'} the job "${report.job}"`)
    } else if (report.kind === 'failed') tell(this.#paint('dim', `reports: ${report.text}`))
  }

  get #running(): Instance[] {
    return this.#instances.filter(({ running }) => running !== null)
  }

  get #hasMajority(): boolean {
    return 2 * this.#running.length > ids.length
  }

  async #waitFor(isTrue: () => boolean): Promise<void> {
    await waitUntil(isTrue, { timeoutMs: patienceMs, signal: this.#signal })
  }

  #event({ id }: Instance, text: string): void {
    const line = `${this.#paint('dim', clockTime(Date.now()))}  ${id}  ${text}`
    if (this.#terminal === null) this.#early.push(line)
    else this.#tell(line)
  }

  #tell(...lines: readonly string[]): void {
    this.#terminal?.say(lines.join('\n'))
  }
}

function clockTime(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8)
}

function quoted(word: string): string {
  return `"${printable(word.slice(0, 40))}"`
}

export function tourCommand(): Command {
  return new Command('tour')
    .description(
      'Starts three instances of a small service with a counter, a lock, tasks and jobs, and ' +
        'opens their console in the browser. Kill and restart instances at the prompt, and see ' +
        'what continues. The data is in a temporary folder, which is deleted at the end.',
    )
    .option('--no-open', 'print the address of the console, but do not open a browser')
    .action(({ open }: { readonly open: boolean }) => runTour(open))
}

/** Without a terminal, the tour reads its words from standard input, and opens no browser. */
async function runTour(opensBrowser: boolean): Promise<void> {
  const signal = interruption()
  const isOnTerminal = process.stdin.isTTY === true && process.stdout.isTTY === true
  const ports = await freePorts(ids.length)
  const addresses = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-tour-'))
  // A second Ctrl-C ends this process at once, so the removal belongs to its exit.
  process.on('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }))
  try {
    await new Tour(addresses, folder, signal).run(opensBrowser && isOnTerminal)
  } catch (error) {
    // At a prompt, Ctrl-C is a normal way to leave.
    if (!(error instanceof Interrupted && error.signal === 'SIGINT' && isOnTerminal)) throw error
  }
  process.stdout.write(
    `${isOnTerminal ? '\n' : ''}The instances have ended, and their data is deleted.\n`,
  )
}
