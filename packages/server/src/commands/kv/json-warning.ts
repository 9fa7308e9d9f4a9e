/**
 * Warns before a JSON value is replaced by one that is not JSON. The command line writes text, and
 * programs read JSON by default, so `kv put theme dark` is a usual mistake.
 */
import { StoreError } from 'kontiki'
import { jsonCodec } from 'kontiki/internal/state-machine'
import { type OperationContext, say } from './run.ts'

const json = jsonCodec()

/** Programs read an empty value as `undefined`. */
function isReadable(value: Uint8Array): boolean {
  try {
    json.decode(value)
    return true
  } catch {
    return false
  }
}

/** Warns if a change from one value to another loses JSON. Returns whether it has warned. */
export function warnOfLostJson(key: string, before: Uint8Array | null, after: Uint8Array): boolean {
  if (before === null || before.length === 0 || isReadable(after) || !isReadable(before)) {
    return false
  }
  say(
    `warning: ${key} holds JSON, but the new value is not JSON, so programs that expect JSON ` +
      `cannot read it. A JSON string needs double quotes, as in '"dark"'.`,
  )
  return true
}

/** Reads the current value, but only if the new value is not JSON. */
export async function warnBeforePut(
  { store, settings }: OperationContext,
  key: string,
  value: Uint8Array,
): Promise<void> {
  if (isReadable(value)) return
  try {
    warnOfLostJson(key, (await store.get(key, settings()))?.value ?? null, value)
  } catch (error) {
    // The user may be allowed to write the key, but not to read it.
    if (!(error instanceof StoreError)) throw error
  }
}
