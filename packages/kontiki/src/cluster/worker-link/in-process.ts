/** Implements the port `Connection` within one thread, without a socket. */
import type {
  Connection,
  ConnectionEvents,
  ConnectionHandlers,
  Listener,
} from '../../consensus/ports/index.ts'

/** Connects to a listener. `defer` must run its callbacks later, and in their order. */
export function connectInProcess(
  accept: Listener,
  events: ConnectionEvents,
  defer: (callback: () => void) => void,
): Connection {
  const ends = [0, 1].map((at) => ({
    handlers: events as ConnectionHandlers,
    isOpen: true,
    remote: 'this process',
    send(frame: Uint8Array): boolean {
      const other = ends[1 - at] as typeof this
      if (this.isOpen) defer(() => other.isOpen && other.handlers.frame(frame))
      return this.isOpen
    },
    close(): void {
      if (!this.isOpen) return
      this.isOpen = false
      defer(() => this.handlers.closed(null))
      defer(() => ends[1 - at]?.close())
    },
  }))
  const [near, far] = ends as [(typeof ends)[0], (typeof ends)[0]]
  defer(() => {
    far.handlers = accept(far)
    if (near.isOpen) events.opened()
  })
  return near
}
