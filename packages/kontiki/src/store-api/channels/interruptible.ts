/**
 * Lets `return` and `throw` end a generator that is waiting. Normally they queue behind the pending
 * `next`, so a destroyed stream would keep its subscription until the next message.
 */

/** The abort reason with which the generator must end without an error. */
export const consumerHasLeft: Error = new Error('the iteration was ended')

/** `ended` must abort whatever the generator waits for. */
export function interruptible<Item>(
  generator: AsyncGenerator<Item, void>,
  ended: AbortController,
): AsyncGenerator<Item, void> {
  const finish = generator.return.bind(generator)
  const fail = generator.throw.bind(generator)
  generator.return = (value) => {
    ended.abort(consumerHasLeft)
    return finish(value)
  }
  generator.throw = (error) => {
    ended.abort(consumerHasLeft)
    return fail(error)
  }
  return generator
}
