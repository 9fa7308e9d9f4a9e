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

/** The line break between 64 characters of base64 and a rest that is too short for a secret. */
const base64Wrap = /(?<=[a-z\d+/]{64})\s*\n\s*(?=[a-z\d+/=]{4,28}\s*([,\n]|$))/gi

/** Refuses a placeholder, a path or a comment, which would otherwise work as a public secret. */
function secret(name: string): string | undefined {
  const text = requiredInProduction(name)
  // Commas and lines separate the secrets of a rotation, except where openssl has wrapped one.
  const secrets =
    text
      ?.trim()
      .replace(base64Wrap, '')
      .split(/[,\n]\s*/) ?? []
  if (secrets.every((one) => looksRandom(one.trim()))) return text
  throw new Error(`${name} must be random; create it with: openssl rand -hex 32`)
}

export const config = {
  cluster: {
    dataDir: env.DATA ?? 'data',
    discover: env.DISCOVER,
    listen: env.LISTEN,
    secret: env.DISCOVER || env.KONTIKI_SECRET ? secret('KONTIKI_SECRET') : undefined,
  },
  missingVoterMs: wholeNumber('MISSING_VOTER_MS', 60_000),
  address: { host: env.HOST ?? '127.0.0.1', port: wholeNumber('PORT', 3000) },
  sessionSecret: secret('SESSION_SECRET') ?? 'this secret is only for development',
  paymentsUrl: requiredInProduction('PAYMENTS_URL'),
  requestsPerMinute: wholeNumber('REQUESTS_PER_MINUTE', 60),
  drainMs: wholeNumber('DRAIN_MS', env.NODE_ENV === 'production' ? 5000 : 0),
}
