/**
 * Copies the bytes that a program passes or gets. The program may reuse its buffer, or keep a
 * command or a chunk as its state and change it. That must not change the log or the snapshot.
 */
import { isBytes } from '../../base/realms.ts'
import { Slab } from '../../base/slab.ts'
import type { ClientCore } from '../../consensus/client/index.ts'
import type { ByteMachine } from '../../consensus/state-machine/index.ts'

type ClientCalls = Pick<ClientCore, 'request' | 'query'>

/** The copies share blocks of memory, because allocating a buffer costs more than copying. */
const slab = new Slab()

/** Copies bytes. Any other value is returned unchanged, so that the receiver can reject it. */
function copyIfBytes(bytes: Uint8Array): Uint8Array {
  return isBytes(bytes) && bytes.length > 0 ? slab.copy(bytes) : bytes
}

/** Wraps a state machine to copy its snapshot chunks, and with codecs its commands and results. */
export function machineWithCopiedBytes(machine: ByteMachine, hasCodecs: boolean): ByteMachine {
  const restore: ByteMachine['restore'] = (chunks) =>
    machine.restore(Array.from(chunks, copyIfBytes))
  const inSteps = machine.restoreInSteps
  const restoring: ByteMachine = {
    ...machine,
    restore,
    ...(inSteps && { restoreInSteps: (chunks) => inSteps(Array.from(chunks, copyIfBytes)) }),
  }
  if (!hasCodecs) return restoring
  return {
    ...restoring,
    apply: (command, context) => copyIfBytes(machine.apply(copyIfBytes(command), context)),
    query: (query) => copyIfBytes(machine.query(query)),
  }
}

export function callsWithCopiedBytes(client: ClientCalls): ClientCalls {
  return {
    request: (command, options, done) => client.request(copyIfBytes(command), options, done),
    query: (query, options, done) => client.query(copyIfBytes(query), options, done),
  }
}
