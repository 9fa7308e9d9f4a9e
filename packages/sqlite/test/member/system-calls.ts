/** Records with strace how a program changes and syncs files, and reads that trace. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import type { TestContext } from 'vitest'

/** A system call that has succeeded. */
export interface Call {
  /** `create` includes the opening of an existing file that would have been created otherwise. */
  readonly kind: 'create' | 'write' | 'sync' | 'rename' | 'remove' | 'print'
  /** The file or directory. For a rename, this is the new name. */
  readonly path: string
  /** The old name of a renamed file. */
  readonly oldPath?: string
  /** The position of a write, if the call has one. */
  readonly offset?: number
  /** The line of the trace at which the call began. Calls of several threads can overlap. */
  readonly start: number
  /** The line of the trace at which the call returned. */
  readonly end: number
}

const kindsByName: Readonly<Record<string, Call['kind']>> = {
  open: 'create',
  openat: 'create',
  mkdir: 'create',
  mkdirat: 'create',
  write: 'write',
  writev: 'write',
  pwrite64: 'write',
  pwritev: 'write',
  ftruncate: 'write',
  fsync: 'sync',
  fdatasync: 'sync',
  rename: 'rename',
  renameat: 'rename',
  renameat2: 'rename',
  unlink: 'remove',
  unlinkat: 'remove',
}

const flags = [
  '-f',
  // Print the path of each descriptor, but not the written data.
  '-y',
  '--string-limit=0',
  // Stop the program only at the traced calls, which is much faster.
  '--seccomp-bpf',
  // A pattern, because strace refuses a name that the architecture lacks.
  `--trace=/^(${Object.keys(kindsByName).join('|')})$`,
  // With io_uring, Node would write and sync without these system calls.
  '--env=UV_USE_IO_URING=0',
]

export function requireStrace({ skip }: TestContext): void {
  const { status } = spawnSync('strace', [...flags, 'true'])
  skip(status !== 0, 'needs strace, and the permission to trace a process')
}

/** Returns a command that runs `command`, and traces all its threads and child processes. */
export function withTrace(tracePath: string, command: readonly string[]): string[] {
  return ['strace', ...flags, `--output=${tracePath}`, ...command]
}

/** Returns the calls in the order in which they returned. */
export function readTrace(tracePath: string): Call[] {
  const calls: Call[] = []
  // If another thread makes a call meanwhile, strace prints a call in two lines.
  const unfinishedByThread = new Map<string, { text: string; start: number }>()
  for (const [index, line] of readFileSync(tracePath, 'utf8').split('\n').entries()) {
    const number = index + 1
    const [, thread = '', text = ''] = /^(\d+) +(.*)/.exec(line) ?? []
    const beginning = /^(.*) <unfinished \.\.\.>$/.exec(text)?.[1]
    if (beginning !== undefined) {
      unfinishedByThread.set(thread, { text: beginning, start: number })
      continue
    }
    const rest = /^<\.\.\. \w+ resumed>(.*)/.exec(text)?.[1]
    const unfinished = rest === undefined ? undefined : unfinishedByThread.get(thread)
    const call = parseCall(unfinished === undefined ? text : unfinished.text + rest)
    if (call !== null) calls.push({ ...call, start: unfinished?.start ?? number, end: number })
  }
  return calls
}

/** Returns null for a failed call, and for other lines such as signals. */
function parseCall(text: string): Omit<Call, 'start' | 'end'> | null {
  const [, name = '', args = ''] = /^(\w+)\((.*)\) += \d/.exec(text) ?? []
  const kind = kindsByName[name]
  if (kind === undefined) return null
  if (kind === 'write' || kind === 'sync') {
    const [, descriptor, path = ''] = /^(\d+)<([^>]*)>/.exec(args) ?? []
    if (descriptor === '1') return { kind: 'print', path }
    if (!name.startsWith('pwrite')) return { kind, path }
    return { kind, path, offset: Number(args.split(', ').at(-1)) }
  }
  if (name.startsWith('open') && !args.includes('O_CREAT')) return null
  const [first = '', second = ''] = [...args.matchAll(/"([^"]*)"/g)].map(([, path]) => path)
  return kind === 'rename' ? { kind, path: second, oldPath: first } : { kind, path: first }
}
