/** The group of channels, beside Valkey's PUBLISH and SUBSCRIBE. */
import { repeat, textOf, until } from './repetition.ts'
import { openStoreBy } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'
import { startValkey, valkeyPeer } from './valkey-keys.ts'

export const channelGroup: SweepGroup = {
  name: 'channels',
  size: 20_000,
  peer: valkeyPeer,
  measure,
}

interface Channels {
  subscribe(name: string, receive: (message: unknown) => void): unknown
  publisher(name: string): (message: object) => Promise<unknown>
}

async function openOwnChannels(trial: Trial): Promise<Channels> {
  const store = await openStoreBy(trial, 'member')
  return {
    subscribe(name, receive) {
      const read = async (): Promise<void> => {
        for await (const message of store.channel(name).subscribe()) receive(message)
      }
      // A subscription fails when the store closes. If it fails earlier, its row lacks messages.
      read().catch(() => {})
    },
    publisher(name) {
      const channel = store.channel(name)
      return (message) => channel.publish(message)
    },
  }
}

async function openValkeyChannels(trial: Trial): Promise<Channels> {
  const connect = await startValkey(trial)
  const client = connect()
  return {
    subscribe: (name, receive) =>
      connect()
        .on('message', (_, text) => receive(JSON.parse(text)))
        .subscribe(name),
    publisher: (name) => (message) => client.publish(name, JSON.stringify(message)),
  }
}

async function measure(trial: Trial, n: number): Promise<void> {
  const channels = await (trial.isKontiki ? openOwnChannels : openValkeyChannels)(trial)
  const kinds = [
    { name: 'burst to one subscriber', count: n, subscribers: 1, inFlight: 1000 },
    { name: 'n/10 to 100 subscribers', count: n / 10, subscribers: 100, inFlight: 100 },
    { name: 'n/100 singly to 100 subscribers', count: n / 100, subscribers: 100, inFlight: 1 },
  ]
  for (const { name, count, subscribers, inFlight } of kinds) {
    let received = 0
    await repeat(subscribers, 1, () => channels.subscribe(name, () => received++))
    const publish = channels.publisher(name)
    await trial.time(name, async () => {
      await repeat(count, inFlight, (at) => publish({ at, text: textOf(at) }))
      await until('all messages have arrived', () => received === count * subscribers)
    })
  }
}
