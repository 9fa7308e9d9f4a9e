/** The life of an order: a user places it, and then a job collects the payment, or it expires. */
import type { Channel, JobRun, Queue } from 'kontiki'
import { kyselyDialect } from 'kontiki/sqlite'
import * as kysely from 'kysely'
import type { ShopStore } from './machines.ts'
import type { Charge } from './payments.ts'
import type { Order, Status, Tables } from './schema.ts'

const secondsToPay = 24 * 3600

export class Orders {
  readonly #store: ShopStore
  readonly #db: kysely.Kysely<Tables>
  readonly #payments: Queue<Order, void>

  constructor(store: ShopStore) {
    this.#store = store
    this.#db = new kysely.Kysely({ dialect: kyselyDialect(store.machines.db, kysely) })
    this.#payments = store.queue('payments')
  }

  /**
   * Each user has a channel, which reports placed and paid orders. A repeated request or job
   * repeats its event, even after a later one, so a page should read the order after each event.
   */
  eventsOf(user: string): Channel<{ id: string; status: Status }> {
    return this.#store.channel(`orders/${user}`)
  }

  find(user: string, id: string): Promise<(Order & { status: Status }) | undefined> {
    return this.#db
      .selectFrom('orders')
      .select(['user', 'id', 'item', 'quantity', 'status'])
      .where((row) => row.and({ user, id }))
      .executeTakeFirst()
  }

  /**
   * Stores an order and queues its payment. Resolves with false if another order has that id.
   *
   * No transaction spans the database and the keys. So each step is safe to repeat, and a client
   * that gets no answer sends the same order again.
   */
  async place(order: Order): Promise<boolean> {
    const { user, id, item, quantity } = order
    await this.#db
      .insertInto('orders')
      .values(order)
      .onConflict((conflict) => conflict.doNothing())
      .execute()
    const stored = await this.find(user, id)
    if (stored?.item !== item || stored.quantity !== quantity) return false
    if (stored.status === 'placed') {
      await this.eventsOf(user).publish({ id, status: 'placed' })
      await this.#payments.add(order, { id: `${user}/${id}` })
    }
    return true
  }

  /** Runs payment jobs until the store closes. A failed job waits 1 s, then 2 s, 4 s and so on. */
  collectPayments(charge: Charge, onError: (error: unknown) => void): Promise<void> {
    const settings = { concurrency: 8, attempts: 8, backoff: '1s', onError }
    return this.#payments.work((order, run) => this.#pay(order, charge, run), settings)
  }

  /** An instance can crash after any step, and another instance then repeats all steps. */
  async #pay(order: Order, charge: Charge, { id: key, signal, changes }: JobRun): Promise<void> {
    const { user, id, item } = order
    if ((await this.find(user, id))?.status === 'expired') return
    await charge(order, key, signal)
    await this.#db
      .updateTable('orders')
      .set({ status: 'paid' })
      .where((row) => row.and({ user, id }))
      .execute()
    await this.#store.machines.trending.commands.record({ key, item })
    await this.eventsOf(user).publish({ id, status: 'paid' })
    // This write commits once, together with the end of the job.
    changes.push({ put: `receipts/${key}`, value: order, ttl: '30d' })
  }

  /** Marks the orders that have stayed unpaid for a day as expired. */
  async expire(now: Date): Promise<{ expired: number }> {
    const { numUpdatedRows } = await this.#db
      .updateTable('orders')
      .set({ status: 'expired' })
      .where('status', '=', 'placed')
      .where('placed_at', '<', now.getTime() / 1000 - secondsToPay)
      .executeTakeFirstOrThrow()
    return { expired: Number(numUpdatedRows) }
  }
}
