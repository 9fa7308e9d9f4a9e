/** The cases for channels. */
import type { Store } from 'kontiki'
import { aborted, inTurn, LackingCall, tracked } from './observation.ts'
import type { Cases } from './placements.ts'

export const channelCases: Cases<Store> = {
  async 'publish and subscribe'(store, key) {
    if (typeof store.channel !== 'function') throw new LackingCall()
    const channel = tracked('Channel', store.channel(key))
    const messages = channel.subscribe({ after: await channel.currentId() })
    return inTurn(
      () => channel.publish(undefined),
      () => channel.publish('aborted', aborted),
      async () => typeof (await channel.publish({ text: 'hello' })).id,
      async () => (await messages.next()).value?.message,
      () => messages.return(),
    )
  },
}
