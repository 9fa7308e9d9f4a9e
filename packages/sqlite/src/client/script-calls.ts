/** Turns the statements of a transaction's script into calls that share prepared statements. */
import { literalBinder } from './literal-inserts.ts'
import { CopiedCall } from './recorded-statement.ts'

/** With this much more than `writeBytesMax`, a commit still fits into its pieces. */
const addedBytesMax = 4_000_000

export class ScriptCalls {
  /** The bytes by which parameters have enlarged the calls. The size limit does not count them. */
  addedBytes = 0
  readonly #bindLiterals = literalBinder()

  of(texts: readonly string[]): CopiedCall[] {
    return texts.map((text) => {
      const asWritten = new CopiedCall(text, [], 'all')
      if (this.addedBytes > addedBytesMax) return asWritten
      const { sql, params } = this.#bindLiterals({ sql: text, params: [] })
      const bound = new CopiedCall(sql, params, 'all')
      this.addedBytes += bound.bytes.length - asWritten.bytes.length
      return bound
    })
  }
}
