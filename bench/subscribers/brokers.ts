/** The two systems that carry the messages, each with its servers and its client processes. */
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin, type Store } from 'kontiki'
import { Group } from '../load/group.mjs'
import { withServers } from '../redis/valkey.ts'
import type { Usage } from '../stalls/meter.ts'
import type { Note } from './deliveries.ts'
import type { ClientSettings } from './subscriber-client.ts'
import type { MemberState } from './watched-member.ts'

const clientCount = 2

export type Pause = Pick<Usage, 'pauseMs' | 'pauseCpuMs'>

/** A system under test. Memory and CPU time are the sums for its three servers. */
export interface Broker {
  readonly clients: Group
  publish(channel: string, note: Note): Promise<unknown>
  /** Rejects unless the servers soon hold exactly this many subscriptions. */
  waitForSubscriptions(count: number): Promise<void>
  heldBytes(): Promise<number>
  cpuUs(): Promise<number>
  startMeters(): Promise<unknown>
  stopMeters(): Promise<readonly Pause[]>
}

export interface KontikiBroker extends Broker {
  readonly members: Group
  /** The client that publishes. It has no subscriptions. */
  readonly store: Store
  /** Returns the states of the members that are running. */
  states(): Promise<MemberState[]>
  makeLeader(id: string): Promise<void>
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

/** Asks the processes that have not been killed. */
function askRunning<Answer>(group: Group, ask: string): Promise<Answer[]> {
  const running = group.members.flatMap(({ isRunning }, number) => (isRunning ? [number] : []))
  return Promise.all(running.map((number) => group.ask<Answer>(number, ask)))
}

/** Asks one process at a time, because a majority that collects garbage would lose its leader. */
export async function heldBytesOf(group: Group): Promise<number> {
  let bytes = 0
  for (const number of group.members.keys()) bytes += await group.ask<number>(number, 'heldBytes')
  return bytes
}

/** Runs an action with three members. One follower serves all subscriptions at first. */
export async function withKontiki(action: (broker: KontikiBroker) => Promise<void>): Promise<void> {
  const members = await Group.start('subscribers/watched-member.js', {})
  await members.stopAfter(async () => {
    const states = () => askRunning<MemberState>(members, 'state')
    const servers = (await states()).map(({ id, address }) => `${id}=${address}`).join()
    const makeLeader = async (id: string): Promise<void> => {
      const admin = openAdmin({ servers })
      await admin.transferLeadership(id).finally(() => admin.close())
    }
    await makeLeader('s1')
    await withClients({ servers, preferred: 's0' }, async (clients) => {
      const store = connectStore({ servers })
      const countWatches = async () => sum((await states()).map(({ watches }) => watches))
      await action({
        clients,
        members,
        store,
        states,
        makeLeader,
        publish: (channel, note) => store.channel(channel).publish(note),
        waitForSubscriptions: (count) => waitForCount(count, countWatches),
        heldBytes: () => heldBytesOf(members),
        cpuUs: () => askRunning<number>(members, 'cpuUs').then(sum),
        startMeters: () => askRunning(members, 'startMeter'),
        stopMeters: () => askRunning<Pause>(members, 'stopMeter'),
      }).finally(() => store.close())
    })
  })
}

/** Runs an action with a primary and two replicas. The primary serves all subscriptions. */
export function withValkey(action: (broker: Broker) => Promise<void>): Promise<void> {
  const withoutDelay = async (ports: readonly number[]) => ports
  return withServers(withoutDelay, ({ localPort, connect }) => {
    const primary = connect(0)
    const servers = [primary, connect(1), connect(2)]
    /** Returns a field of `INFO` for each server; NaN if this version lacks it. */
    const info = async (section: string, field: string): Promise<number[]> => {
      const texts = await Promise.all(servers.map((server) => server.info(section)))
      return texts.map((text) => Number(new RegExp(`^${field}:(\\S+)`, 'm').exec(text)?.[1]))
    }
    const countChannels = async () => sum(await info('stats', 'pubsub_channels'))
    return withClients({ valkeyPort: localPort }, (clients) =>
      action({
        clients,
        publish: (channel, note) => primary.publish(channel, JSON.stringify(note)),
        waitForSubscriptions: (count) => waitForCount(count, countChannels),
        heldBytes: () => info('memory', 'used_memory').then(sum),
        async cpuUs() {
          const user = await info('cpu', 'used_cpu_user')
          const system = await info('cpu', 'used_cpu_sys')
          return 1e6 * sum([...user, ...system])
        },
        startMeters: () => Promise.all(servers.map((server) => server.config('RESETSTAT'))),
        async stopMeters() {
          const pausesUs = await info('debug', 'eventloop_duration_max')
          return pausesUs.map((us) => ({ pauseMs: us / 1000, pauseCpuMs: Number.NaN }))
        },
      }),
    )
  })
}

async function withClients(settings: ClientSettings, action: (clients: Group) => Promise<void>) {
  const clients = await Group.start('subscribers/subscriber-client.js', settings, clientCount)
  await clients.stopAfter(() => action(clients))
}

async function waitForCount(wanted: number, count: () => Promise<number>): Promise<void> {
  const isReached = async (): Promise<boolean> => {
    const held = await count()
    if (held !== wanted) throw new Error(`they hold ${held}`)
    return true
  }
  await waitFor(`the servers hold ${wanted} subscriptions`, isReached)
}
