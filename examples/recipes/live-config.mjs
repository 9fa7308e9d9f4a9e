// A configuration that all instances reload when it changes. It is one JSON document, so settings
// that belong together change together. Reading it needs no request, and works during an outage.
// Instances get a change at slightly different times. They log and ignore an invalid document.
//
//   const config = await followConfig(store, 'config', (document) => Config.parse(document))
//   await store.put('config', { price: 7 }) // in any instance; `config.current` follows
import { bytesCodec } from 'kontiki'

/**
 * Resolves with an object whose `current` is the latest valid configuration. `parse` checks a
 * document, adds the defaults, and returns it. Rejects if the first one is invalid.
 * @template Config
 * @param {import('kontiki').Store} store
 * @param {string} key
 * @param {(document: unknown) => Config} parse
 * @param {{ signal?: AbortSignal, onError?: (error: unknown) => void }} [settings]
 */
export async function followConfig(store, key, parse, { signal, onError = console.error } = {}) {
  // Bytes, because invalid JSON would otherwise end `observe`.
  const states = store.typed('', bytesCodec).observe(key, { signal })
  /** @param {readonly { value: Uint8Array }[]} entries */
  const read = ([entry]) => parse(entry ? JSON.parse(new TextDecoder().decode(entry.value)) : {})
  const config = { current: read((await states.next()).value ?? []) }

  async function follow() {
    for await (const entries of states) {
      try {
        config.current = read(entries)
      } catch (error) {
        onError(error)
      }
    }
  }

  follow().catch((error) => {
    if (!signal?.aborted && error.code !== 'CLOSED') onError(error)
  })
  return config
}
