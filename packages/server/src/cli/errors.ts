/** Diagnostics of programs. Each one is a line on standard error, and never a stack trace. */

import { fileURLToPath } from 'node:url'
import { AssertionError } from 'kontiki/internal/base/assert.js'
import { printable } from 'kontiki/internal/base/printable.js'

/** The path of this package's `kontiki` program, for starting it as a child process. */
export const kontikiPath: string = fileURLToPath(new URL('../../bin/kontiki.js', import.meta.url))

/** Writes `name: text` to standard error. */
export function complain(name: string, text: string): void {
  process.stderr.write(`${printable(`${name}: ${text}`)}\n`)
}

/** Describes an error in one line. */
export function reasonFor(error: unknown): string {
  const message = error instanceof Error ? error.message : String(error)
  const line = printable(message.replace(/\s*\n\s*/g, ' '))
  const isOurs = error instanceof AssertionError || error instanceof TypeError
  if (isOurs) return `a bug in kontiki: ${line}`
  const isLimit = error instanceof Error && 'code' in error && error.code === 'EMFILE'
  return isLimit ? `${line}; raise the limit of open files (ulimit -n)` : line
}

/** Describes the failure of a system call without the call: `ENOENT: no such file or directory`. */
export function systemReason(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  if (!('syscall' in error)) return error.message
  return error.message.replace(new RegExp(`, ${String(error.syscall)}\\b.*$`, 's'), '')
}
