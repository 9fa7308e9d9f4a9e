/** The loads and the data of the SQL benchmarks, which are the same for all systems. */
export const accounts = 1000

export interface SqlLoad {
  readonly kind: 'insert' | 'transaction'
  readonly inFlight: number
  readonly warmUpMs: number
  readonly measureMs: number
  /** Whether all transactions take their money from the same account. */
  readonly isOnOneRow?: boolean
  readonly optimistic?: boolean
}

/** Node compiles what runs once for a batch only after thousands of batches. */
export const warming: readonly SqlLoad[] = [
  { kind: 'insert', inFlight: 64, warmUpMs: 0, measureMs: 3000 },
  { kind: 'insert', inFlight: 1, warmUpMs: 0, measureMs: 5000 },
  { kind: 'transaction', inFlight: 1, warmUpMs: 0, measureMs: 5000 },
]

export const itemsSchema = 'CREATE TABLE items (id INTEGER PRIMARY KEY, data TEXT)'

export const accountsSchema: string = `
  CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
  INSERT INTO accounts VALUES ${Array.from({ length: accounts }, (_, id) => `(${id}, 1000)`)}`

/** Returns a transfer's source and target. The source is lower, which prevents deadlocks. */
export function nextAccounts({ isOnOneRow }: SqlLoad): [number, number] {
  const half = accounts / 2
  const random = (): number => Math.floor(Math.random() * half)
  return [isOnOneRow ? 0 : random(), half + random()]
}
