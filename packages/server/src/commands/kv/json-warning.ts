/**
 * Warns before a JSON value is replaced by one that is not JSON. The command line writes text, and
 * programs read JSON by default, so `kv put theme dark` is a usual mistake.
 */
import { StoreError } from 'kontiki'
import { jsonCodec } from 'kontiki/internal/state-machine'
import { type OperationContext, printNotice } from './run.ts'

const json = jsonCodec()

/** Whether a program's JSON codec can decode the value. An empty value decodes as `undefined`. */
function decodesAsJson(value: Uint8Array): boolean {
  try {
    json.decode(value)
    return true
  } catch {
    return false
  }
}

/** Warns if a JSON value is replaced by one that is not JSON. Returns whether it warned. */
export function warnOfLostJson(key: string, before: Uint8Array | null, after: Uint8Array): boolean {
  if (before === null || before.length === 0 || decodesAsJson(after) || !decodesAsJson(before)) {
    return false
  }
  printNotice(
    `warning: ${key} holds JSON, but the new value is not JSON, so programs that expect JSON ` +
      `cannot read it. A JSON string needs double quotes, as in '"dark"'.`,
  )
  return true
}

/** Warns if a put would replace JSON. Reads the key only if the new value is not JSON. */
export async function warnBeforePut(
  { store, settings }: OperationContext,
  key: string,
  value: Uint8Array,
): Promise<void> {
  if (decodesAsJson(value)) return
  try {
    warnOfLostJson(key, (await store.get(key, settings()))?.value ?? null, value)
  } catch (error) {
    // The user may be allowed to write the key, but not to read it.
    if (!(error instanceof StoreError)) throw error
  }
}
