/**
 * Keeps the memory of prepared statements bounded. That memory is outside the JavaScript heap, and
 * neither driver can finalize a statement: only a full garbage collection frees it.
 */
import { getHeapStatistics } from 'node:v8'

const mebibyte = 1024 * 1024

/** Estimates the memory of a statement. Its instructions include those of views and triggers. */
export function estimateBytes(sql: string, columns: number, instructions: number): number {
  return 2000 + 32 * sql.length + 500 * columns + 64 * instructions
}

/** V8 starts a collection when buffers have grown by more than 64 MiB since the last one. */
const ballastBytes = 65 * mebibyte
const unreportedBytesMax = 32 * mebibyte

/** The memory of the statements that were prepared since the last ballast. */
let unreportedBytes = 0

/**
 * Makes the garbage collector account for a new statement. V8 does not see a statement's size, but
 * it does count buffers. So now and then a statement carries a buffer that stands for many of them.
 * The pages of that buffer are never touched, and take no physical memory.
 */
export function reportMemory(statement: object, bytes: number): void {
  unreportedBytes += bytes
  if (unreportedBytes < unreportedBytesMax) return
  // The time of a collection grows with the heap, so a large heap is collected less often.
  if (unreportedBytes < getHeapStatistics().used_heap_size / 2) return
  unreportedBytes = 0
  try {
    Object.assign(statement, { ballast: new ArrayBuffer(ballastBytes) })
  } catch {
    // V8 collects garbage before it refuses a buffer, and a log entry must not fail here.
  }
}

const cacheBytesMax = 48 * mebibyte
const cacheStatementsMax = 500

/** A larger statement is not cached, because it would displace many others. */
const statementBytesMax = cacheBytesMax / 16

/** Statements by their SQL, with limits for their number and memory. The oldest leaves first. */
export class StatementCache<Statement extends { readonly prepared: { readonly bytes: number } }> {
  readonly #statements = new Map<string, Statement>()
  #bytes = 0

  get(sql: string): Statement | undefined {
    return this.#statements.get(sql)
  }

  /** Adds a statement that the cache lacks, and returns it. */
  add(sql: string, statement: Statement): Statement {
    const bytes = this.#bytesOf(sql, statement)
    if (bytes > statementBytesMax) return statement
    this.#statements.set(sql, statement)
    this.#bytes += bytes
    for (const [oldSql, old] of this.#statements) {
      if (this.#bytes <= cacheBytesMax && this.#statements.size <= cacheStatementsMax) break
      this.#statements.delete(oldSql)
      this.#bytes -= this.#bytesOf(oldSql, old)
    }
    return statement
  }

  clear(): void {
    this.#statements.clear()
    this.#bytes = 0
  }

  /** Counts the key too, since it can have comments that the statement lacks. */
  #bytesOf(sql: string, { prepared }: Statement): number {
    return sql.length + prepared.bytes
  }
}
