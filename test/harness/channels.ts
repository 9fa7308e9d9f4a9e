/** Tools for the tests of channels. */
import type { Channel, ChannelMessage, KontikiError } from 'kontiki'

type Subscription<Message> = AsyncIterable<ChannelMessage<Message>>

/** Reads some messages with their ids, and ends the subscription. */
export async function take<Message>(count: number, subscription: Subscription<Message>) {
  const taken: ChannelMessage<Message>[] = []
  for await (const one of subscription) if (taken.push(one) === count) break
  return taken
}

export async function takeMessages<Message>(count: number, subscription: Subscription<Message>) {
  return (await take(count, subscription)).map(({ message }) => message)
}

/** Publishes messages without waiting between them. */
export function publishAll<Message>(channel: Channel<Message>, messages: readonly Message[]) {
  return Promise.all(messages.map((message) => channel.publish(message)))
}

/** Resolves with `ok`, or with the code and the outcome of the call's error. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'ok',
    ({ code, outcome }: KontikiError) => `${code} ${outcome}`,
  )
}
