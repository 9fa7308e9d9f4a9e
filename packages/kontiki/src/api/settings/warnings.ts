/** Process warnings about conditions that harm no data. */
import { inspect } from 'node:util'
import { onFailedAssertion } from '../../base/assert.ts'
import { plainText } from '../../base/options.ts'
import { printable } from '../../base/printable.ts'

/** The number of warnings that are remembered. Beyond it, earlier warnings can be repeated. */
const rememberedWarningsMax = 1000

const emittedWarnings = new Set<string>()

/** Emits a process warning, unless one about this subject was emitted before. */
export function warnOnce(code: string, text: string, subject: string = text): void {
  if (emittedWarnings.has(subject)) return
  if (emittedWarnings.size >= rememberedWarningsMax) emittedWarnings.clear()
  emittedWarnings.add(subject)
  emitWarning(text, { type: 'KontikiWarning', code })
}

/** Emits an error as a process warning. Listeners get the error itself, unless it needs escapes. */
export function warnOfError(error: unknown): void {
  const text = plainText(error)
  if (!(error instanceof Error)) emitWarning(text)
  else if (printable(text) === text) process.emitWarning(error)
  else {
    const { name, message, code } = error as NodeJS.ErrnoException
    const details = { type: printable(plainText(name)), code: code && printable(plainText(code)) }
    emitWarning(plainText(message), details)
  }
}

/** Escapes the text, because a user's input in it could forge lines of the log. */
function emitWarning(text: string, details?: NodeJS.EmitWarningOptions): void {
  process.emitWarning(printable(text), details)
}

// Background work ignores its errors, and a server answers a failed query like any bad request.
onFailedAssertion(({ message, stack = message }) => {
  warnOnce(
    'KONTIKI_ASSERTION_FAILED',
    `this is a bug in Kontiki; please report it: ${stack}`,
    message,
  )
})

/** Quotes text of a user, with its control characters escaped. */
export function quoted(value: unknown): string {
  return printable(inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 200 }))
}

/** Warns that a setting has no effect. */
export function warnOfIgnored(text: string): void {
  warnOnce('KONTIKI_IGNORED_OPTION', text)
}

/** Returns a copy with only the named options, and without those that are undefined. */
export function pick<Settings extends object, Name extends keyof Settings>(
  given: Settings,
  names: readonly Name[],
): Pick<Settings, Name> {
  const picked = {} as Pick<Settings, Name>
  for (const name of names) if (given[name] !== undefined) picked[name] = given[name]
  return picked
}
