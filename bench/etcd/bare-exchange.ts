/** The limit for one put at a time in Node: its messages and syncs, without any protocol. */
import { connect } from 'node:net'
import { Group } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import { kinds, message, readMessages } from './bare-messages.ts'

/** Sends puts to each member in turn, as etcd's client does. Resolves to the puts per second. */
export async function measureBareExchange(measureMs: number): Promise<number> {
  const group = await Group.start('etcd/bare-member.js', {})
  return group.stopAfter(async () => {
    const [ports = []] = await group.askAll<number[]>('connect')
    let answered = (): void => {}
    const sockets = ports.map((port) => readMessages(connect(port, '127.0.0.1'), () => answered()))
    let index = 0
    const operation = (): Promise<void> => {
      return new Promise((resolve) => {
        answered = resolve
        const origin = ++index % sockets.length
        sockets[origin]?.write(message(kinds.put, origin, index))
      })
    }
    return (await closedLoop({ inFlight: 1, warmUpMs: measureMs, measureMs, operation })).perSecond
  })
}
