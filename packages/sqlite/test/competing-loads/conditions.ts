/** The ways in which one follower can be slow or busy. Each lasts until the test ends. */
import { assert, onTestFinished } from 'vitest'
import { DatabaseFile } from '../../src/member/database-file.ts'
import type { Instance, Service } from './service.ts'

interface Follower {
  readonly id: string
  readonly instance: Instance
}

type Begin = (service: Service, follower: Follower) => void | Promise<void>

/** Returns a follower, and the other instances. */
export function pickFollower({ cluster, instances }: Service): Follower & { others: Instance[] } {
  const at = cluster.serverIds.findIndex((id) => id !== cluster.leader)
  const instance = instances[at] as Instance
  const others = instances.filter((one) => one !== instance)
  return { id: cluster.serverIds[at] as string, instance, others }
}

/** Makes a method of the members' databases wait for the promise that `delay` returns, if any. */
export function delayFiles<Method extends 'apply' | 'restore'>(
  method: Method,
  delay: (id: string, input: Parameters<DatabaseFile[Method]>[0]) => Promise<void> | null,
): void {
  const original = DatabaseFile.prototype[method]
  function delayed(this: DatabaseFile, input: Parameters<DatabaseFile[Method]>[0]): unknown {
    const run = () => Reflect.apply(original, this, [input])
    return delay(Reflect.get(this.requests.status(), 'id'), input)?.then(run) ?? run()
  }
  Object.assign(DatabaseFile.prototype, { [method]: delayed })
  onTestFinished(() => void Object.assign(DatabaseFile.prototype, { [method]: original }))
}

/** Repeats an action until it fails, as it does when the cluster closes. */
function keepDoing(action: () => Promise<unknown>): void {
  action().then(
    () => keepDoing(action),
    () => {},
  )
}

export const conditions = {
  'slow to apply'({ sleep }, { id }) {
    delayFiles('apply', (member) => (member === id ? sleep(500).catch(() => {}) : null))
  },
  'slow to sync'({ world }, { id }) {
    const disk = world.server(id)?.disk
    assert(disk)
    Object.assign(disk, { options: { ...disk.options, syncMinMs: 150 } })
  },
  'behind a slow link'({ world, cluster }, { id }) {
    for (const other of cluster.serverIds.filter((one) => one !== id)) {
      world.connections.street(id, other).extraDelayMs = 50
      world.connections.street(other, id).extraDelayMs = 50
    }
  },
  paused({ cluster, sleep }, { id }) {
    keepDoing(async () => {
      await sleep(700)
      cluster.pause(id)
      await sleep(300)
      cluster.resume(id)
    })
  },
  async 'waiting for a copy'(service, follower) {
    let isRestoring = false
    delayFiles('restore', () => {
      isRestoring = true
      return service.sleep(500_000)
    })
    await trimLogWithout(service, follower)
    await service.cluster.until(() => isRestoring)
  },
  closing({ sleep }, { instance }) {
    // The instance closes while one transaction has the write lock, and another waits for it.
    const { db } = instance.machines
    void sleep(200).then(() =>
      Promise.allSettled([db.transaction(() => instance.close()), db.begin()]),
    )
  },
  'running a backfill'({ sleep }, { instance }) {
    delayFiles('apply', (_, { commands }) => {
      const isPart = Buffer.from(commands[0]?.command ?? []).includes('backfill')
      return isPart ? sleep(200).catch(() => {}) : null
    })
    const part = "UPDATE visits SET page = 'backfill' WHERE id < 0"
    for (let i = 0; i < 4; i++) keepDoing(() => instance.machines.db.run(part))
  },
} satisfies Record<string, Begin>

export type Condition = keyof typeof conditions

/** Pauses a follower until the leader has dropped entries that the follower lacks. */
async function trimLogWithout(service: Service, { id, instance }: Follower): Promise<void> {
  const { cluster, world, instances } = service
  const leader = cluster.leader as string
  const writer = instances.find((one) => one !== instance) as Instance
  const lastIndex = Number(cluster.status(id)?.lastLogIndex)
  cluster.pause(id)
  while (Number(cluster.status(leader)?.firstLogIndex) < lastIndex + 20) {
    world.connections.break((...hosts) => hosts.includes(id))
    await writer.machines.db.run("INSERT INTO visits (page) VALUES ('/')")
    world.server(leader)?.running?.host.member.replica?.takeSnapshot()
    await service.sleep(10)
  }
  cluster.resume(id)
}
