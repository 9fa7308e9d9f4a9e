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

export const config = {
  cluster: {
    dataDir: env.DATA ?? 'data',
    discover: env.DISCOVER,
    listen: env.LISTEN,
    secret: env.KONTIKI_SECRET,
  },
  address: { host: env.HOST ?? '127.0.0.1', port: wholeNumber('PORT', 3000) },
  sessionSecret: requiredInProduction('SESSION_SECRET') ?? 'this secret is only for development',
  paymentsUrl: requiredInProduction('PAYMENTS_URL'),
  requestsPerMinute: wholeNumber('REQUESTS_PER_MINUTE', 60),
  drainMs: wholeNumber('DRAIN_MS', env.NODE_ENV === 'production' ? 5000 : 0),
}
