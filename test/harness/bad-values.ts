/** One table of bad values, for the arguments and settings of all public calls. */
import { inspect } from 'node:util'

const strange = [Symbol('s'), Object.create(null), { id: 7 }]

/** The values that each kind of argument or setting must refuse. */
const badValues = {
  timeoutMs: ['20s', '20000', Number.NaN, -1, -Infinity, 5n, true, [5], ...strange],
  signal: ['stop', 5, true, new AbortController(), { aborted: false }, ...strange],
  session: ['yes', 1, ...strange],
  consistency: ['strong', 1, ...strange],
  duration: ['soon', '', Number.NaN, -1, 1e30, ...strange],
  count: ['many', Number.NaN, -1, 1.5, ...strange],
  function: ['run', 5, true, Promise.resolve(), ...strange],
  text: [undefined, null, 5, () => 'k', ...strange],
  name: [undefined, null, Number.NaN, '\ud800', Object.create(null), { id: 7 }],
} satisfies Record<string, unknown[]>

type Kind = keyof typeof badValues

/** A call that receives one bad value, of a kind. */
export type Place = readonly [title: string, kind: Kind, call: (value: never) => unknown]

export const ofOperations = { timeoutMs: 'timeoutMs', signal: 'signal' } as const
export const ofCommands = { ...ofOperations, session: 'session' } as const
export const ofQueries = { ...ofOperations, consistency: 'consistency' } as const

/** Returns a place for each setting of each call. */
export function settingsOf(
  kinds: Record<string, Kind>,
  calls: Record<string, (settings: never) => unknown>,
): Place[] {
  return Object.entries(calls).flatMap(([title, call]) => {
    return Object.entries(kinds).map(([name, kind]): Place => {
      return [`${title} ${name}`, kind, (value) => call({ [name]: value } as never)]
    })
  })
}

/** Only a call that wrongly accepts a value, and then waits, reaches this time. */
const patienceMs = 20_000

/** Returns a line for each place that does not refuse all its values with a clear error. */
export async function unclearAnswers(places: readonly Place[]): Promise<string[]> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<string>((resolve) => {
    timer = setTimeout(resolve, patienceMs, 'no answer')
  })
  const lines = places.map(async ([title, kind, call]) => {
    for (const value of badValues[kind]) {
      const problem = await Promise.race([problemOf(() => call(value as never)), late])
      if (problem !== null) return [`${title} = ${inspect(value, { depth: -1 })}: ${problem}`]
    }
    return []
  })
  return (await Promise.all(lines).finally(() => clearTimeout(timer))).flat()
}

async function problemOf(call: () => unknown): Promise<string | null> {
  try {
    await call()
    return 'accepted'
  } catch (error) {
    const { code, outcome } = Object(error)
    const isClear = ['INVALID_OPTION', 'BAD_INPUT', 'malformed'].includes(code)
    return isClear && outcome === 'notApplied' ? null : String(error)
  }
}
