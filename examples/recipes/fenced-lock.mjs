// A lock around a document in another system. A program that was paused can continue after its lock
// has passed to another one, and no lock can prevent that. So the other system checks a fencing
// token, which is higher for each holder of the lock.
//
//   await changeDocument(store, 'ledger', ledger, (lines) => [...lines, 'a new line'])

/**
 * Reads the document, and writes what `change` returns. No change of another program is lost.
 * @template Value
 * @param {import('kontiki').Store} store
 * @param {string} name
 * @param {Pick<FencedDocument<Value>, 'read' | 'write'>} document
 * @param {(before: Value, lock: { signal: AbortSignal }) => Value | Promise<Value>} change
 */
export function changeDocument(store, name, document, change) {
  return store.lock(`locks/${encodeURIComponent(name)}`, async ({ fencingToken, signal }) => {
    // Without a token in the read, the previous holder could write between it and our write.
    const before = await document.read(fencingToken)
    await document.write(fencingToken, await change(before, { signal }))
  })
}

/**
 * What the other system must do. It checks the token and accesses the value in one atomic step.
 * @template Value
 */
export class FencedDocument {
  #token = 0

  /** @param {Value} value */
  constructor(value) {
    this.value = value
  }

  /**
   * In SQL: UPDATE documents SET token = $1 WHERE id = $2 AND token <= $1 RETURNING value
   * @param {number} token
   */
  async read(token) {
    if (token < this.#token) throw new Error('the lock has passed to another program')
    this.#token = token
    return this.value
  }

  /**
   * In SQL: UPDATE documents SET value = $3 WHERE id = $2 AND token = $1
   * @param {number} token
   * @param {Value} value
   */
  async write(token, value) {
    if (token !== this.#token) throw new Error('the lock has passed to another program')
    this.value = value
  }
}
