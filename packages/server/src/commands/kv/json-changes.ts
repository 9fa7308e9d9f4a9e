/**
 * Keeps a JSON value from being replaced by one that is not JSON. The command line writes text, and
 * programs read JSON by default, so `kv put theme dark` is a usual mistake.
 */
import { StoreError } from 'kontiki'
import { JsonError, jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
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

/**
 * Throws if a JSON string, list or object would be replaced by a value that is not JSON. A number
 * or `true` may be plain text as well, so that only causes a warning. Returns whether it warned.
 */
export function checkJsonChange(
  { allowsText }: OperationContext,
  key: string,
  before: Uint8Array | null,
  after: Uint8Array,
): boolean {
  if (allowsText || before === null || before.length === 0) return false
  if (decodesAsJson(after) || !decodesAsJson(before)) return false
  const problem =
    `${key} holds JSON, but the new value is not JSON, so programs that expect JSON cannot ` +
    `read it. A JSON string needs double quotes, as in '"dark"'. For plain text, add --not-json.`
  const old = json.decode(before)
  if (typeof old === 'string' || Object(old) === old) throw new JsonError(problem)
  printNotice(`warning: ${problem}`)
  return true
}

/** Checks whether a put would replace JSON. Reads the key only if the new value is not JSON. */
export async function checkBeforePut(
  context: OperationContext,
  key: string,
  value: Uint8Array,
): Promise<void> {
  if (decodesAsJson(value)) return
  const { store, settings } = context
  try {
    checkJsonChange(context, key, (await store.get(key, settings()))?.value ?? null, value)
  } catch (error) {
    // The user may be allowed to write the key, but not to read it.
    if (!(error instanceof StoreError)) throw error
  }
}
