/** The texts that a job keeps of its error. They are bounded, as they count towards the quota. */

import { quoted } from '../../api/settings/index.ts'
import { shortened } from '../../base/shortened.ts'

const storedErrorLimits = {
  length: 2000,
  parts: 10,
  stacks: 3,
  stackLength: 2000,
  stackTitleLength: 200,
}

/** Returns the message of anything that a handler can throw, with those of its inner errors. */
export function messageOf(error: unknown): string {
  try {
    const parts = new Set([error])
    let text = ''
    for (const part of parts) {
      const { message, cause, errors } = typeof part === 'string' ? { message: part } : Object(part)
      if (typeof message === 'string' && !text.includes(message)) text += `: ${message}`
      for (const inner of [cause, errors].flat())
        if (parts.size < storedErrorLimits.parts) parts.add(inner)
    }
    return shortened(text.slice(2) || quoted(error), storedErrorLimits.length)
  } catch {
    return 'an error that cannot be read'
  }
}

/** Returns the stack traces of an error and of its causes; undefined if they have none. */
export function stackOf(error: unknown): string | undefined {
  try {
    const chain = new Set([error])
    for (const part of chain) {
      if (chain.size < storedErrorLimits.stacks) chain.add(Object(part).cause)
    }
    const stacks = [...chain].flatMap((part) => callsOf(part) ?? [])
    const share = Math.floor(storedErrorLimits.stackLength / stacks.length)
    const parts = stacks.map((stack, at) => (at === 0 ? stack : `\nCaused by: ${stack}`))
    return parts.map((part) => shortened(part, share)).join('') || undefined
  } catch {
    return undefined
  }
}

/** Returns the stack trace of one error, with a short title; undefined if it has no calls. */
function callsOf(error: unknown): string | undefined {
  const { stack } = Object(error)
  const callsAt = typeof stack === 'string' ? stack.search(/\n[ \t]+at /) : -1
  if (callsAt < 0) return undefined
  // The job has the message already, and a long one would leave no room for the calls.
  const title = shortened(stack, Math.min(callsAt, storedErrorLimits.stackTitleLength))
  return title + stack.slice(callsAt)
}
