/** What a server needs to convert the data of the key-value state machine to the store. */
import { utf8Encode } from '../../base/bytes.ts'

/** The command that converts the keys to the store's format. Applying it again has no effect. */
export const migrationCommand: Uint8Array = utf8Encode('migrate to the store')
