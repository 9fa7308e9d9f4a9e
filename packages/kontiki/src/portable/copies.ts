/**
 * Copies the bytes that a program passes or gets. The program may reuse its buffer, or keep a
 * command or a chunk as its state and change it. That must not change the log or the snapshot.
 */
import { isBytes } from '../base/realms.ts'
import { Slab } from '../base/slab.ts'
import type { ClientCore } from '../client/index.ts'
import type { ByteMachine } from '../state-machine/index.ts'

type Calls = Pick<ClientCore, 'request' | 'query'>

/** The copies share blocks of memory, because allocating a buffer costs more than copying. */
const slab = new Slab()

/** Copies bytes. Any other value is returned unchanged, so that the receiver can reject it. */
function copied(bytes: Uint8Array): Uint8Array {
  return isBytes(bytes) && bytes.length > 0 ? slab.copy(bytes) : bytes
}

/** Wraps a state machine so that it gets copies. Without codecs, only snapshots need copying. */
export function copyingMachine(machine: ByteMachine, hasCodecs: boolean): ByteMachine {
  const restore: ByteMachine['restore'] = (chunks) => machine.restore(Array.from(chunks, copied))
  if (!hasCodecs) return { ...machine, restore }
  return {
    ...machine,
    restore,
    apply: (command, context) => copied(machine.apply(copied(command), context)),
    query: (query) => copied(machine.query(query)),
  }
}

export function copyingCalls(client: Calls): Calls {
  return {
    request: (command, options, done) => client.request(copied(command), options, done),
    query: (query, options, done) => client.query(copied(query), options, done),
  }
}
