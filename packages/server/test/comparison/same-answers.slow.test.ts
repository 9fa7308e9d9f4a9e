/**
 * `kontiki-etcd` and etcd get the same random requests, and must give the same answers. The
 * variables REQUESTS and SEED select another run.
 */
import { isDeepStrictEqual } from 'node:util'
import { openAdmin } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { requireEtcd } from '../etcd/real-etcd.ts'
import { machinesFor } from '../etcd-program/machines.ts'
import { isOtherFault, type Plain, plain } from './answers.ts'
import { type Request, Requests } from './requests.ts'
import { Side } from './side.ts'

const count = Number(process.env.REQUESTS ?? 5000)
const seed = process.env.SEED ?? '1'

/** etcd sends a longer history in parts, whose end `Side.settle` would not await. */
const historyMax = 800
const watchesMax = 10
const restartEvery = Math.min(5000, Math.ceil(count / 4))

class Comparison {
  readonly #sides: readonly [Side, Side]
  readonly #requests = new Requests(seed)
  /** The requests of the watches that are not canceled, by their ids. */
  readonly #watches = new Map<number, Plain>()
  /** How often each kind of answer was equal. */
  readonly seen: Record<string, number> = {}
  sent = 0

  constructor(kontiki: Side, etcd: Side) {
    this.#sides = [kontiki, etcd]
  }

  async step(): Promise<void> {
    const { random, revision, compactRevision } = this.#requests
    this.sent += 1
    if (this.sent % restartEvery === 0) await this.#restart()
    if (random.chance(0.005) || revision - compactRevision > historyMax) await this.#compact()
    else if (random.chance(0.03)) await this.#changeWatches()
    else await this.#call(this.#requests.next())
  }

  async settle(): Promise<void> {
    const [ours, theirs] = await this.#both((side) => side.settle())
    for (const id of new Set([...Object.keys(ours), ...Object.keys(theirs)])) {
      this.#compare('watch', this.#watches.get(Number(id)), ours[id], theirs[id])
      for (const one of ours[id]) this.#count(one.canceled ? 'compacted watch' : 'event')
    }
  }

  async #call(request: Request): Promise<Plain> {
    const [ours, theirs] = await this.#both((side) => side.call(request))
    if (isOtherFault(request, ours, theirs)) this.#count('excused')
    else this.#compare(request.method, request.body, ours, theirs)
    this.#count(ours.error ?? request.method)
    this.#requests.revision = ours.header ?? this.#requests.revision
    return ours
  }

  /** A compaction would end the watches that happen to be behind. */
  async #compact(): Promise<void> {
    await this.settle()
    const request = this.#requests.compaction()
    if ((await this.#call(request)).error !== undefined) return
    const { revision } = request.body as Plain
    for (const one of [this.#requests, ...this.#sides]) one.compactRevision = revision
  }

  async #changeWatches(): Promise<void> {
    const control = async (request: object): Promise<Plain> => {
      const [ours, theirs] = await this.#both((side) => side.control(request))
      this.#compare('Watch/Watch', request, ours, theirs)
      this.#count(ours.cancel_reason || 'Watch/Watch')
      return ours
    }
    if (this.#watches.size < watchesMax) {
      const create_request = this.#requests.watch()
      const { canceled, watch_id } = await control({ create_request })
      if (!canceled) this.#watches.set(watch_id, create_request)
      return
    }
    await this.settle()
    for (const watch_id of this.#watches.keys()) {
      if (this.#requests.random.chance(0.3)) continue
      await control({ cancel_request: { watch_id } })
      this.#watches.delete(watch_id)
    }
  }

  /** The restarts take turns: with SIGKILL or SIGTERM, and from the log or a snapshot. */
  async #restart(): Promise<void> {
    await this.settle()
    const turn = this.sent / restartEvery
    if (turn % 4 >= 2) {
      const address = new URL(this.#sides[0].machine.peerUrl).host
      const admin = openAdmin({ servers: address })
      await admin.takeSnapshot(address).finally(() => admin.close())
    }
    await this.#both(async (side) => {
      await side.stop(turn % 2 === 0 ? 'SIGTERM' : 'SIGKILL')
      await side.start()
    })
    this.#watches.clear()
    this.#count('restart')
  }

  #both(action: (side: Side) => Promise<Plain>): Promise<Plain[]> {
    return Promise.all(this.#sides.map(action))
  }

  #compare(what: string, request: object, ours: Plain, theirs: Plain): void {
    if (isDeepStrictEqual(ours, theirs)) return
    const state = `revision ${this.#requests.revision}, compacted ${this.#requests.compactRevision}`
    const text = `${what} ${JSON.stringify(plain(request))} at ${state}; expected is etcd's answer`
    expect(ours, text).toStrictEqual(theirs)
  }

  #count(kind: string): void {
    this.seen[kind] = (this.seen[kind] ?? 0) + 1
  }
}

test('random requests have the same answers', {
  timeout: 60 * count + 120_000,
}, async (context) => {
  requireEtcd(context)
  const [[ours], [theirs]] = [await machinesFor('kontiki'), await machinesFor('etcd')]
  const sides = [new Side(ours, 'kontiki'), new Side(theirs, 'etcd')] as const
  for (const side of sides) onTestFinished(() => side.stop('SIGKILL'))
  await Promise.all(sides.map((side) => side.start()))
  const comparison = new Comparison(...sides)
  try {
    while (comparison.sent < count) await comparison.step()
    await comparison.settle()
  } catch (error) {
    const place = `request ${comparison.sent} of REQUESTS=${count} SEED=${seed}`
    throw Object.assign(error as Error, { message: `${place}: ${(error as Error).message}` })
  }
  const { seen } = comparison
  await context.annotate(JSON.stringify(seen))
  // The requests must not all fail early.
  expect(seen['KV/Txn']).toBeGreaterThan(count / 10)
  expect(seen.event).toBeGreaterThan(count / 10)
})
