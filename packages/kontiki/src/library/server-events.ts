/** The listeners for the events of a server on Node.js. */
import { PortableEmitter } from '../calls/index.ts'
import { inThisContext } from './async-context.ts'

export type { Listener } from '../calls/index.ts'
export type { ServerEvents } from '../host/index.ts'

export class ServerEmitter extends PortableEmitter {
  /** A listener runs in the async context of `on`. */
  protected override bound<Event>(listener: (event: Event) => void): (event: Event) => void {
    return inThisContext(listener)
  }
}
