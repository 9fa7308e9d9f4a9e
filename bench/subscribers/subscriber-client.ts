/** A client process that holds subscriptions, on Kontiki or on Valkey. */
import { Redis } from 'ioredis'
import { connectStore, type Store } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'
import { channelName, hostNowMs, type Note, type Receipt } from './deliveries.ts'
import { gauges } from './gauges.ts'
import { type ProbeResults, startProbes } from './probes.ts'

export type ClientSettings =
  | { readonly servers: string; readonly preferred: string }
  | { readonly valkeyPort: number }

/** The channels whose subscriptions end, and those whose subscriptions begin. */
export interface Changes {
  readonly ending: readonly number[]
  readonly beginning: readonly number[]
}

/** What has happened since the previous changes. */
export interface News {
  readonly receipts: readonly Receipt[]
  readonly errors: readonly string[]
}

const settings = fromParent<ClientSettings>()
const receipts: Receipt[] = []
const errors: string[] = []
let store: Store
let stopProbes: () => Promise<ProbeResults>

function receive(channel: number, { number, sentMs }: Note): void {
  receipts.push({ channel, number, delayMs: hostNowMs() - sentMs })
}

/** Returns the function that makes changes. After it, no message to a new channel may be lost. */
function onKontiki(servers: string, preferred: string): (changes: Changes) => void {
  store = connectStore({ servers, preferred })
  const subscriptions = new Map<number, AsyncGenerator<unknown, void>>()
  const listen = async (channel: number): Promise<void> => {
    const messages = store.channel<Note>(channelName(channel)).subscribe()
    subscriptions.set(channel, messages)
    for await (const { message } of messages) receive(channel, message)
  }
  const onError = (error: unknown): void => void errors.push(String(error))
  return ({ ending, beginning }) => {
    for (const channel of ending) {
      subscriptions.get(channel)?.return().catch(onError)
      subscriptions.delete(channel)
    }
    for (const channel of beginning) listen(channel).catch(onError)
  }
}

/** Like Kontiki's client, this one has a listener for each subscription. */
function onValkey(port: number): (changes: Changes) => Promise<unknown> {
  const valkey = new Redis(port, '127.0.0.1')
  const listeners = new Map<string, (note: Note) => void>()
  valkey.on('message', (name: string, text: string) => listeners.get(name)?.(JSON.parse(text)))
  const end = (channel: number): Promise<unknown> => {
    listeners.delete(channelName(channel))
    return valkey.unsubscribe(channelName(channel))
  }
  const begin = (channel: number): Promise<unknown> => {
    listeners.set(channelName(channel), (note) => receive(channel, note))
    return valkey.subscribe(channelName(channel))
  }
  return ({ ending, beginning }) => Promise.all([...ending.map(end), ...beginning.map(begin)])
}

const change =
  'valkeyPort' in settings
    ? onValkey(settings.valkeyPort)
    : onKontiki(settings.servers, settings.preferred)

answerParent({
  ...gauges,
  start: () => store?.ready(),
  async change(changes: Changes): Promise<News> {
    await change(changes)
    return { receipts: receipts.splice(0), errors: errors.splice(0) }
  },
  startProbes(): void {
    stopProbes = startProbes(store)
  },
  stopProbes: () => stopProbes(),
})
