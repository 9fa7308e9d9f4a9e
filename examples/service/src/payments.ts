/** The client of the payment provider. */
import type { Order } from './schema.ts'

/** Charges an order. The provider must ignore a repeated call with the same `key`. */
export type Charge = (order: Order, key: string, signal: AbortSignal) => Promise<void>

/** Without a URL, as in development, every payment succeeds. */
export function paymentProvider(url: string | undefined): Charge {
  if (url === undefined) return async () => {}
  return async (order, key, signal) => {
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key },
      body: JSON.stringify(order),
      signal: AbortSignal.any([signal, AbortSignal.timeout(30_000)]),
    })
    await response.body?.cancel()
    if (!response.ok) throw new Error(`the payment ${key} failed with status ${response.status}`)
  }
}
