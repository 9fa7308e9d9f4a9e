/**
 * Runs `bin/kontiki.js` as a user does, in a folder that is removed afterwards, and finds the
 * processes that it has left running: all of them inherit a TMPDIR that no other process has.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Ended, killPrograms, Program } from '@kontiki/testing/internal/process/index.js'
import { waitFor } from './waiting.ts'

export { type Ended, Program }

const kontikiPath = fileURLToPath(new URL('../../bin/kontiki.js', import.meta.url))

// If the tests are interrupted, their workers end by a signal, or with the process above them.
for (const end of ['disconnect', 'SIGINT', 'SIGTERM'] as const) {
  process.on(end, () => {
    killPrograms()
    process.kill(process.pid, 'SIGKILL')
  })
}

/** Runs Node with these arguments until it ends. */
export function runNode(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Ended> {
  return new Program([process.execPath, ...args], { env }).ended
}

export interface RunningProcess {
  readonly pid: number
  readonly command: string
}

/** A folder for one test, and all processes that run in it. */
export class Workplace {
  readonly folder: string = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-cli-')))
  readonly #runs: Program[] = []

  start(args: readonly string[], env: NodeJS.ProcessEnv = {}): Program {
    const command = [process.execPath, kontikiPath, ...args]
    // Servers of tests leave port 2379 alone.
    const all = { TMPDIR: this.folder, KONTIKI_ETCD_LISTEN: 'off', ...env }
    const run = new Program(command, { cwd: this.folder, env: all })
    this.#runs.push(run)
    return run
  }

  run(args: readonly string[], input = '', env: NodeJS.ProcessEnv = {}): Promise<Ended> {
    const run = this.start(args, env)
    run.child.stdin?.end(input)
    return run.ended
  }

  /** All processes that run in it now. */
  processes(): RunningProcess[] {
    return processesWith(this.folder)
  }

  /** Waits until no process is left: a killed one may take a moment to disappear. */
  async expectNothingLeft(): Promise<void> {
    await waitFor('no process is left', () => {
      const left = this.processes().map(({ command }) => command)
      if (left.length > 0) throw new Error(left.join(', '))
      return true
    })
  }

  /** Also works after a test that has failed half-way. */
  remove(): void {
    for (const run of this.#runs) void run.kill()
    for (const { pid } of this.processes()) process.kill(pid, 'SIGKILL')
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 10 })
  }
}

/** Processes whose environment (Linux) or command line (elsewhere) names the folder. */
function processesWith(folder: string): RunningProcess[] {
  if (existsSync('/proc/self/environ')) {
    const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name))
    return pids.map(Number).flatMap((pid) => {
      const environment = readProc(pid, 'environ').split('\0')
      if (!environment.includes(`TMPDIR=${folder}`)) return []
      return [{ pid, command: readProc(pid, 'cmdline').replaceAll('\0', ' ') }]
    })
  }
  const lines = execFileSync('ps', ['-Ao', 'pid=,args='], { encoding: 'utf8' }).split('\n')
  return lines
    .filter((line) => line.includes(folder))
    .map((line) => ({ pid: Number.parseInt(line, 10), command: line }))
}

/** Empty for a process that has ended in the meantime, or that this user may not read. */
function readProc(pid: number, name: 'environ' | 'cmdline'): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}
