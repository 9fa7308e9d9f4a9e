/**
 * Lets `return` and `throw` end a generator that is waiting. Normally they queue behind the pending
 * `next`, so a destroyed stream would keep its watch until the next change.
 */
import { checkSignal, onAbort } from '../../api/calls/index.ts'

/** The abort reason with which the generator must end without an error. */
export const consumerHasLeft: Error = new Error('the iteration was ended')

/** `ended` must abort whatever the generator waits for. */
function interruptible<Item>(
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

/** Aborts `ended` when the caller's signal aborts. Returns the function that stops listening. */
export function endWith(signal: AbortSignal | undefined, ended: AbortController): () => void {
  return onAbort(signal, () => ended.abort(signal?.reason))
}

/**
 * Returns an interruptible generator that begins its work at the first `next`. Only then does
 * `settingsOf` check the settings. `iterate` gets them with a signal that `return` aborts too. It
 * must hold nothing between two items.
 */
export function lazyIteration<Settings extends { readonly signal?: AbortSignal | undefined }, Item>(
  settingsOf: () => Settings,
  iterate: (settings: Settings, signal: AbortSignal) => AsyncGenerator<Item, void>,
): AsyncGenerator<Item, void> {
  const ended = new AbortController()
  async function* run(): AsyncGenerator<Item, void> {
    const settings = settingsOf()
    // Any object with `addEventListener` is accepted, such as a polyfilled signal.
    if (!settings.signal?.addEventListener) checkSignal(settings.signal)
    const items = iterate(settings, ended.signal)
    try {
      for (;;) {
        // Between two items, the caller's signal must not keep an iterator that may be dropped.
        const forgetSignal = endWith(settings.signal, ended)
        const next = await items.next().finally(forgetSignal)
        if (next.done === true) return
        yield next.value
      }
    } catch (error) {
      if (error !== consumerHasLeft) throw error
    }
  }
  return interruptible(run(), ended)
}
