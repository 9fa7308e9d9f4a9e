/**
 * Runs a stage of the check as process 1 of new namespaces. However that process ends, the kernel
 * then removes all its processes, mounts and network devices.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type { Folders } from './folders.ts'

export interface Plan {
  readonly folders: Folders
  readonly scenarios: readonly string[]
  readonly jobs: number
}

/** The stage `images` downloads packages. The stage `scenarios` has no route to any other host. */
export type Stage = 'images' | 'scenarios'

const withReadOnlyCgroups = `
  for path in $(findmnt --list --noheadings --types cgroup,cgroup2 --output TARGET); do
    mount -o remount,bind,ro "$path"
  done
  exec "$@"`

/** Resolves to whether the stage has succeeded. */
export async function runStage(stage: Stage, plan: Plan, signal: AbortSignal): Promise<boolean> {
  signal.throwIfAborted()
  const namespaces = [
    '--mount',
    '--pid',
    '--ipc',
    '--uts',
    ...(stage === 'images' ? [] : ['--net']),
  ]
  const main = fileURLToPath(new URL('stage-main.js', import.meta.url))
  const words = [
    ...['--pdeathsig=KILL', 'unshare', ...namespaces, '--mount-proc', '--kill-child'],
    ...['sh', '-ec', withReadOnlyCgroups, 'sh'],
    ...[process.execPath, main, stage, JSON.stringify(plan)],
  ]
  const { programs, scratch } = plan.folders
  // Without the user's variables and home, the scenarios cannot find a real cluster or its secrets.
  const own = { PATH: `${programs}/bin:${process.env.PATH}`, HOME: scratch }
  const env = { ...(stage === 'images' ? process.env : own), TMPDIR: scratch }
  const child = spawn('setpriv', words, { env, detached: true, stdio: ['ignore', 'pipe', 2] })
  child.stdout?.pipe(process.stdout)
  signal.addEventListener('abort', () => child.kill('SIGKILL'))
  const [status] = await once(child, 'close')
  signal.throwIfAborted()
  return status === 0
}
