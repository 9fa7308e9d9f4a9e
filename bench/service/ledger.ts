/** Records the outcomes of requests outside of the instances, and checks the data against them. */
import { accountCount, hasLastingCounter, type Request, range } from './requests.ts'

type ById<Value> = Readonly<Record<number, Value>>

/** What one member has stored. */
export interface StoredData {
  /** By request: the products, separated by commas. */
  readonly orders: ById<string>
  /** By request: the source, the target and the amount, separated by commas. */
  readonly transfers: ById<string>
  /** By request: `done`. */
  readonly receipts: ById<string>
  readonly counters: ById<number>
  readonly updates: ById<number>
  readonly balances: ById<number>
  readonly taskRuns: number
}

/** An acknowledged row must exist. The row of a failed request may exist, but only in full. */
class ExpectedRows {
  readonly #rows = new Map<number, { value: string; isAcknowledged: boolean }>()

  add(id: number, value: string, isAcknowledged: boolean): void {
    this.#rows.set(id, { value, isAcknowledged })
  }

  *problems(what: string, stored: ById<string>): Generator<string> {
    for (const [id, { isAcknowledged }] of this.#rows) {
      if (isAcknowledged && stored[id] === undefined) yield `${what} ${id} is missing`
    }
    for (const [id, value] of Object.entries(stored)) {
      const expected = this.#rows.get(Number(id))?.value ?? 'absent'
      if (value !== expected) yield `${what} ${id} is ${value}, but should be ${expected}`
    }
  }
}

/** An acknowledged request counts exactly once, and a failed one at most once. */
class ExpectedCounts {
  readonly #bounds = new Map<number, { least: number; most: number }>()

  add(id: number, isAcknowledged: boolean): void {
    const { least = 0, most = 0 } = this.#bounds.get(id) ?? {}
    this.#bounds.set(id, { least: isAcknowledged ? least + 1 : least, most: most + 1 })
  }

  *problems(what: string, stored: ById<number>): Generator<string> {
    for (const id of new Set([...this.#bounds.keys(), ...Object.keys(stored).map(Number)])) {
      const { least = 0, most = 0 } = this.#bounds.get(id) ?? {}
      const count = stored[id] ?? 0
      if (count >= least && count <= most) continue
      yield `${what} ${id} is ${count}, but should be from ${least} to ${most}`
    }
  }
}

export class Ledger {
  readonly #orders = new ExpectedRows()
  readonly #transfers = new ExpectedRows()
  readonly #receipts = new ExpectedRows()
  readonly #counters = new ExpectedCounts()
  readonly #updates = new ExpectedCounts()

  record(request: Request, isAcknowledged: boolean): void {
    const { id, user, kind } = request
    if (hasLastingCounter(user)) this.#counters.add(user, isAcknowledged)
    if (kind === 'insert') this.#orders.add(id, request.products.join(), isAcknowledged)
    if (kind === 'update') this.#updates.add(request.product, isAcknowledged)
    if (kind === 'job') this.#receipts.add(id, 'done', isAcknowledged)
    if (kind === 'transaction') {
      const { source, target, amount } = request
      this.#transfers.add(id, [source, target, amount].join(), isAcknowledged)
    }
  }

  /** Returns what is wrong with the data, after all requests and jobs have ended. */
  problemsOf(data: StoredData): string[] {
    return [
      ...this.#orders.problems('order', data.orders),
      ...this.#transfers.problems('transfer', data.transfers),
      ...this.#receipts.problems('the receipt of job', data.receipts),
      ...this.#counters.problems('the counter of user', data.counters),
      ...this.#updates.problems('the number of updates of product', data.updates),
      ...wrongBalances(data),
      ...(data.taskRuns > 0 ? [] : ['the task has never run']),
    ]
  }
}

/** Each balance must be the sum of the account's stored transfers. */
function* wrongBalances({ transfers, balances }: StoredData): Generator<string> {
  const sums = range(accountCount).fill(0)
  for (const transfer of Object.values(transfers)) {
    const [source = 0, target = 0, amount = 0] = transfer.split(',').map(Number)
    sums[source] = (sums[source] ?? 0) - amount
    sums[target] = (sums[target] ?? 0) + amount
  }
  for (const [id, sum] of sums.entries()) {
    if (balances[id] !== sum) yield `account ${id} has ${balances[id]}, but should have ${sum}`
  }
}
