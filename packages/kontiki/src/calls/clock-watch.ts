/** Notices commands that call `Date.now()`. No replay reproduces a time that they have stored. */
import type { ClockWatch } from '../state-machine/index.ts'

export function createClockWatch(): ClockWatch {
  return {
    isOn: false,
    wasRead: false,
    run(command) {
      const { now } = Date
      Reflect.set(Date, 'now', () => {
        this.wasRead = true
        return now.call(Date)
      })
      try {
        return command()
      } finally {
        Reflect.set(Date, 'now', now)
      }
    },
  }
}
