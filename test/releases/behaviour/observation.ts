/** Tools for the cases: they turn what a call does into text that is the same in every run. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { addedFields } from './corrections.ts'

/** The values of these fields depend on timing. Cases compare such values with each other. */
const varying = /^(revision|createRevision|modRevision|fencingToken|expiresAt)$/

/** The fields of an error on which programs decide. Messages may be reworded. */
const errorFields = ['code', 'outcome', 'reason', 'result', 'statement']

/** The result of a case that calls a method which the release does not have. */
export const lacking = 'the release lacks this call'

/** The context of a request, as web frameworks and tracers keep it. */
export const request = new AsyncLocalStorage<string>()

export const aborted = { signal: AbortSignal.abort(new Error('stopped')) }

/** The members that the cases have used, such as `Lease.close`. */
export const used = new Set<string>()

export class LackingCall extends Error {}

/** Returns an object that works like `target`, and records the use of its members. */
export function tracked<Target extends object>(type: string, target: Target): Target {
  return new Proxy(target, {
    get(_, name) {
      if (name !== 'then' && !(name in target)) throw new LackingCall()
      used.add(`${type}.${String(name)}`)
      const member = Reflect.get(target, name)
      return typeof member === 'function' ? member.bind(target) : member
    },
  })
}

export function textOf(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (typeof value !== 'object' || value === null) return String(value)
  if (Array.isArray(value)) return `[${value.map(textOf).join(', ')}]`
  if (value instanceof Date) return `Date(${value.getTime()})`
  if (value instanceof Error) {
    const fields = errorFields.map((name) => Reflect.get(value, name))
    const shown = value.name === 'Error' ? [value.message] : fields
    return `${value.name}(${shown
      .filter((one) => one !== undefined)
      .map(textOf)
      .join(', ')})`
  }
  if (Symbol.iterator in value) {
    return value.constructor.name + textOf([...(value as Iterable<unknown>)])
  }
  const known = Object.entries(value).filter(([name]) => !addedFields.includes(name))
  const fields = known.map(([name, one]) => {
    return `${name}: ${varying.test(name) ? typeof one : textOf(one)}`
  })
  return `{${fields.sort().join(', ')}}`
}

/** Resolves with the result or the error of a call. It tells an exception from a rejection. */
export async function outcome(call: () => unknown): Promise<unknown> {
  let how = 'throws'
  try {
    const result = call()
    how = 'rejects'
    return await result
  } catch (error) {
    if (error instanceof LackingCall) throw error
    return { [how]: error }
  }
}

/** Returns the outcomes of calls that run one after another. */
export async function inTurn(...calls: (() => unknown)[]): Promise<unknown[]> {
  const outcomes: unknown[] = []
  for (const call of calls) outcomes.push(await outcome(call))
  return outcomes
}

/** Returns the outcomes of concurrent calls for three users, each in the context of its user. */
export function together(call: (user: string) => unknown): Promise<unknown[]> {
  const users = ['ada', 'bob', 'eve']
  return Promise.all(users.map((user) => request.run(user, outcome, () => call(user))))
}

export async function take<Item>(items: AsyncIterable<Item>, count = Infinity): Promise<Item[]> {
  const taken: Item[] = []
  for await (const item of items) if (taken.push(item) === count) break
  return taken
}

export function fail(): never {
  throw new Error('of the program')
}
