/** Breaks `store.lock` in each process that imports it, in the way that LOCK_DEFECT names. */
import { Store } from 'kontiki/internal/store/open-store/index.js'

const { lock } = Store.prototype

const defects = {
  // The signal never aborts.
  deaf: (held) => ({ ...held, signal: new AbortController().signal }),
  // Each token is used again.
  forgetful: (held) => ({ ...held, fencingToken: 1 }),
}

Store.prototype.lock = function (name, action, settings) {
  return lock.call(this, name, (held) => action(defects[process.env.LOCK_DEFECT](held)), settings)
}
