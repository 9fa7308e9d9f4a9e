/** The connections of a test cluster, whose clients detect dead servers. */
import type { Dialer } from 'kontiki/internal/consensus/ports/index.js'
import { SimConnections, type SimProcess } from '../network/connections.ts'

/** A connection closes after this much silence, like the TCP connection of a real client. */
const silenceMaxMs = 15_000

export class TestConnections extends SimConnections {
  /**
   * Returns a client's dialer. Real clients detect a dead server with pings, which watches rely on.
   * Simulated connections have no pings, so they close after `silenceMaxMs` without input.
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
