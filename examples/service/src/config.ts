/** The settings of an instance, from its environment. The README describes the variables. */
const { env } = process

function wholeNumber(name: string, fallback: number): number {
  const text = env[name] ?? String(fallback)
  if (!/^\d+$/.test(text)) throw new Error(`${name} must be a whole number; it is '${text}'`)
  return Number(text)
}

function requiredInProduction(name: string): string | undefined {
  if (!env[name] && env.NODE_ENV === 'production') throw new Error(`${name} must be set`)
  return env[name]
}

/** Unlike words, random text often switches between digits, small letters and capitals. */
function looksRandom(text: string): boolean {
  const switches = text.match(/\d(?=\D)|\D(?=\d)|[a-z](?=[A-Z])/g) ?? []
  const repeatsItself = /(.{12}).*\1/.test(text)
  const isCamelCase = /^[a-z]*([A-Z][a-z]+)+\d*$/.test(text)
  const isPath = /^[~.]*\/[a-z]{3,}\//.test(text)
  return /^\S{32,}$/.test(text) && switches.length >= 5 && !(repeatsItself || isCamelCase || isPath)
}

/** Refuses a placeholder, a path or a comment, with which any visitor could forge a cookie. */
function sessionSecret(): string {
  const text = requiredInProduction('SESSION_SECRET')
  if (text === undefined) return 'this secret is only for development'
  // openssl wraps base64 after 64 characters.
  if (looksRandom(text.trim().replace(/(?<=^[a-z\d+/]{64})\r?\n/i, ''))) return text
  throw new Error('SESSION_SECRET must be random; create it with: openssl rand -hex 32')
}

export const config = {
  cluster: {
    dataDir: env.DATA ?? 'data',
    discover: env.DISCOVER,
    listen: env.LISTEN,
    // Kontiki itself refuses a weak secret, and an open port without one.
    secret: env.DISCOVER || env.KONTIKI_SECRET ? requiredInProduction('KONTIKI_SECRET') : undefined,
  },
  missingVoterMs: wholeNumber('MISSING_VOTER_MS', 60_000),
  address: { host: env.HOST ?? '127.0.0.1', port: wholeNumber('PORT', 3000) },
  sessionSecret: sessionSecret(),
  paymentsUrl: requiredInProduction('PAYMENTS_URL'),
  requestsPerMinute: wholeNumber('REQUESTS_PER_MINUTE', 60),
  drainMs: wholeNumber('DRAIN_MS', env.NODE_ENV === 'production' ? 5000 : 0),
}
