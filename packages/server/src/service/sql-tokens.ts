/** The tokens of libSQL's clients, as `kontiki serve` and `kontiki sql --listen` read them. */
import { unquoted } from 'kontiki/internal/base/quantities.js'
import { weaknessOf } from 'kontiki/internal/cluster/transport/index.js'

/** A token is never an argument, because other users of the host could read arguments. */
export const tokenVariable = 'KONTIKI_AUTH_TOKEN'

/** A port accepts this token too, so that a rolling restart can change the first. */
export const secondTokenVariable = 'KONTIKI_SECOND_AUTH_TOKEN'

const remedy = 'create one with: openssl rand -hex 32'

export interface Tokens {
  readonly accepted: readonly string[]
  /** The first token that is easy to guess; null if none is. The reason does not contain it. */
  readonly weak: { readonly variable: string; readonly reason: string } | null
}

/** Returns the value of a variable without the quotes and the line break that tools leave in it. */
export function tokenIn(variable: string): string {
  return unquoted(process.env[variable] ?? '')
}

export function isToken(text: string): boolean {
  return /^[!-~]+$/.test(text)
}

/** Reads the variables that are set. Throws if one has a value that no header can carry. */
export function readTokens(): Tokens {
  const accepted: string[] = []
  let weak: Tokens['weak'] = null
  for (const variable of [tokenVariable, secondTokenVariable]) {
    const token = tokenIn(variable)
    if (token === '') continue
    if (!isToken(token)) {
      throw new Error(`${variable} must be a token of printable ASCII without spaces; ${remedy}`)
    }
    // A client that reads the same file of variables may send the quotes too.
    const withQuotes = process.env[variable]?.trim() ?? ''
    accepted.push(...new Set([token, withQuotes].filter(isToken)))
    const reason = weaknessOf(token)
    if (reason !== null) weak ??= { variable, reason }
  }
  return { accepted, weak }
}

/** Any host that reaches the port can cause a refusal, so they are reported at this interval. */
const reportEveryMs = 60_000

/** Counts the requests with a missing or wrong token, and reports them at a limited rate. */
export class RefusedTokens {
  count = 0
  readonly #warn: (line: string) => void
  #nextReportAt = 0

  constructor(warn: (line: string) => void) {
    this.#warn = warn
  }

  add(address: string, nowMs: number): void {
    this.count += 1
    if (nowMs < this.#nextReportAt) return
    this.#nextReportAt = nowMs + reportEveryMs
    const total = `${this.count} since the start`
    this.#warn(`refused a request from ${address}: its token is missing or wrong (${total})`)
  }
}
