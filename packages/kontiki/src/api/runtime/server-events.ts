/** The listeners for the events of a server on Node.js. */
import { PortableEmitter } from '../calls/index.ts'
import { bindAsyncContext } from './async-context.ts'

export class ServerEmitter extends PortableEmitter {
  /** Makes a listener run in the async context in which it was added. */
  protected override bound<Event>(listener: (event: Event) => void): (event: Event) => void {
    return bindAsyncContext(listener)
  }
}
