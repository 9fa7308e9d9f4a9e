/** The connections of a test cluster, whose clients detect dead servers. */
import type { Dialer } from 'kontiki/internal/ports'
import { SimConnections, type SimProcess } from '../network/connections.ts'

/** The silence after which a connection closes, as for the TCP connections of a real client. */
const silenceMaxMs = 15_000

export class TestConnections extends SimConnections {
  /**
   * Real clients detect a dead server with pings, and watches depend on that. Simulated connections
   * have no pings, so they end after the same time of silence, and the client connects again.
   */
  clientDialer(process: SimProcess): Dialer {
    const { world } = this
    const dialer = this.dialer(process)
    return {
      connect: (address, events) => {
        let endsAt = world.now + silenceMaxMs
        const connection = dialer.connect(address, {
          ...events,
          frame: (bytes) => {
            endsAt = world.now + silenceMaxMs
            events.frame(bytes)
          },
        })
        const check = (): void => {
          if (world.now < endsAt) process.at(endsAt, check)
          else connection.close()
        }
        check()
        return connection
      },
    }
  }
}
