/** The requests of the service, a small shop, and the mix in which they arrive. */

export const userCount = 1000
export const productCount = 10_000
export const accountCount = 1000

export const requestKinds = ['query', 'insert', 'update', 'transaction', 'job'] as const

export type RequestKind = (typeof requestKinds)[number]

/** What a request does after it has read its session and counted its rate limit. */
type Work =
  | { readonly kind: 'query'; readonly firstProduct: number; readonly length: number }
  | { readonly kind: 'insert'; readonly products: readonly number[] }
  | { readonly kind: 'update'; readonly product: number }
  | ({ readonly kind: 'transaction' } & Transfer)
  | { readonly kind: 'job' }

export interface Transfer {
  readonly source: number
  readonly target: number
  readonly amount: number
}

export type Request = Work & { readonly id: number; readonly user: number }

/** One user in ten has a counter that never expires, so that a long run can verify its total. */
export function hasLastingCounter(user: number): boolean {
  return user % 10 === 0
}

export function range(length: number): number[] {
  return Array.from({ length }, (_, at) => at)
}

export function randomRequest(id: number): Request {
  return { id, user: below(userCount), ...randomWork() }
}

function randomWork(): Work {
  const percent = below(100)
  if (percent < 70) {
    return { kind: 'query', firstProduct: below(productCount), length: randomListLength() }
  }
  if (percent < 85) {
    return { kind: 'insert', products: range(1 + below(5)).map(() => below(productCount)) }
  }
  if (percent < 90) return { kind: 'update', product: below(productCount) }
  if (percent < 95) {
    const source = below(accountCount)
    const target = (source + 1 + below(accountCount - 1)) % accountCount
    return { kind: 'transaction', source, target, amount: 1 + below(100) }
  }
  return { kind: 'job' }
}

/** Most lists have up to 100 ids, with a median of 10. One in a hundred has up to 1,000. */
function randomListLength(): number {
  return below(100) === 0 ? 1 + below(1000) : Math.round(100 ** Math.random())
}

function below(limit: number): number {
  return Math.floor(Math.random() * limit)
}
