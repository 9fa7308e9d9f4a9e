/** A store with a wall-clock time, and its commands, for the tests of expiry. */
import { utf8Encode as bytes, utf8Decode } from '../../src/base/bytes.ts'
import {
  anonymous,
  decodeStoreResult,
  encodeStoreRequest,
  everyKey,
  expiryFeature,
  type KeyRange,
  type Principal,
  PrincipalPrefix,
  type PutRequest,
  type StoreCommand,
  StoreMachine,
  type StoreSizes,
} from '../../src/store/machine/index.ts'

export const context = { term: 1, index: 1 }
export const one = (name: string): KeyRange => ({ kind: 'key', key: bytes(name) })
export const stateOf = (machine: StoreMachine) =>
  Buffer.concat([...machine.snapshot()]).toString('hex')

export function put(name: string, ttlMs?: number, value = ''): PutRequest {
  const plain = { key: bytes(name), value: bytes(value), leaseId: 0n, withPrevious: false }
  return ttlMs === undefined ? { kind: 'put', ...plain } : { kind: 'put', ...plain, ttlMs }
}

export function increment(name: string, by = 1, ttlMs?: number): StoreCommand {
  return { kind: 'increment', key: bytes(name), by, ...(ttlMs && { ttlMs }) }
}

/** A store that adds dates to its own commands, as a leader does. */
export class Leader extends StoreMachine {
  dateMs = 1_800_000_000_000

  constructor(names = [expiryFeature], sizes?: StoreSizes) {
    super(sizes)
    this.features.activate({ version: 1, names })
    this.expiryClock.wallClock = () => this.dateMs
  }

  entryOf(command: StoreCommand, by: Principal = anonymous): Uint8Array {
    return this.stamped(new PrincipalPrefix(by).before(encodeStoreRequest(command)))
  }

  run(command: StoreCommand, by?: Principal) {
    return decodeStoreResult(this.apply(this.entryOf(command, by), context))
  }

  names(): string[] {
    const entries = this.page(everyKey, this.describe().revision, Infinity)
    return entries.map(({ key }) => utf8Decode(key) as string)
  }

  compact() {
    this.run({ kind: 'compact', revision: this.describe().revision })
    return this.describe()
  }
}
