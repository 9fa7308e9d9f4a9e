/**
 * The warden: a separate process that cleans up if the torture run is killed. It then kills the
 * servers, which may be paused and unable to end by themselves, and deletes the folder. It receives
 * their process ids and the folder on its standard input, and acts when that ends.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { rmSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'

export const programPath: string = fileURLToPath(
  new URL('../../bin/kontiki-testing.js', import.meta.url),
)

/** Starts the warden and sends it the processes and folders to clean up. */
export class Warden {
  readonly #child: ChildProcess

  constructor() {
    this.#child = spawn(process.execPath, [programPath, 'torture', 'warden'], {
      // In its own process group, so that Ctrl-C does not reach it.
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    this.#child.on('error', () => {})
    this.#child.stdin?.on('error', () => {})
    // Does not keep this process alive: the warden ends after it.
    this.#child.unref()
  }

  /** Registers a process to kill when this one ends. */
  registerProcess(pid: number): void {
    this.#send('watch', pid)
  }

  /** Removes a process that has already ended. */
  unregisterProcess(pid: number): void {
    this.#send('forget', pid)
  }

  /** Registers a folder to delete when this process ends. */
  registerFolder(folder: string): void {
    this.#send('sweep', folder)
  }

  /** Ends the warden process without deleting the folder. The caller has kept or deleted it. */
  dismiss(): void {
    this.#send('dismiss', '')
    this.#child.stdin?.end()
  }

  #send(what: string, about: string | number): void {
    this.#child.stdin?.write(`${what} ${about}\n`)
  }
}

/** Runs the warden process. */
export async function runWarden(input: NodeJS.ReadableStream): Promise<void> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => {})
  const pids = new Set<number>()
  const folders = new Set<string>()
  for await (const line of createInterface(input)) {
    const [what = '', ...rest] = line.split(' ')
    const about = rest.join(' ')
    if (what === 'watch') pids.add(Number(about))
    else if (what === 'forget') pids.delete(Number(about))
    else if (what === 'sweep') folders.add(about)
    else if (what === 'dismiss') folders.clear()
  }
  for (const pid of pids) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // The process has already ended.
    }
  }
  for (const folder of folders) {
    rmSync(folder, { recursive: true, force: true, maxRetries: 10, retryDelay: 50 })
  }
}
