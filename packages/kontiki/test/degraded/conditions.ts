/** The rows of the table. Each begins with `a` as the leader of `a`, `b` and `c`. */
import { expect } from 'vitest'
import type { Need } from './features.ts'
import type { RealService } from './real-service.ts'
import { limits, type Service } from './service.ts'
import type { SimulatedService } from './simulated-service.ts'

/** A failure that the manual states. */
export interface Excuse {
  readonly lacks: Need
  /** The only caller that it concerns. Default: all. */
  readonly caller?: string
  /** Matches `CODE: message`, or `waits` for a call that continues when the condition ends. */
  readonly outcome: RegExp
  readonly reason: string
}

export interface Condition<Kind extends Service = Service> {
  /** Creates the cluster. Default: a bootstrap of three members. */
  create?(service: Kind): Promise<unknown>
  begin(service: Kind): Promise<unknown>
  end(service: Kind): Promise<unknown>
  /** The members that make calls, beside a client. Default: `ab`. */
  readonly callers?: string
  readonly excuses?: readonly Excuse[]
  /** The members whose `health()` fails. */
  readonly unhealthy?: string
  readonly warning?: string
  /** The console's health line. */
  readonly line: RegExp
}

const voterDown: Condition = {
  begin: (service) => service.stop('c'),
  end: (service) => service.start('c'),
  line: /^c is unreachable$/,
}

function frozen(id: string): Condition<SimulatedService> {
  return {
    begin: async (service) => service.freeze(id),
    end: async (service) => service.thaw(),
    callers: 'abc'.replace(id, ''),
    line: new RegExp(`^${id} is unreachable$`),
  }
}

async function grow(service: Service, isPrevious = false): Promise<void> {
  await service.start('a', { initial: 'a', isPrevious })
  await service.ready()
  await service.stop('a')
  await service.start('a', { isPrevious: false })
  for (const id of 'bc') await service.add(id, { initial: 'a' })
}

function quotaAt(share: number): Pick<Condition, 'begin' | 'end'> {
  return {
    async begin(service) {
      const store = service.member('a')
      for (let n = 0; n < 100 * share; n++) {
        const put = store.put(`filler/${n}`, 'x'.repeat(limits.quotaBytes / 100))
        await put.catch((error) => expect(error.code).toBe('noSpace'))
        if (n > 80) await service.sleep(250)
      }
    },
    async end(service) {
      const store = service.member('a')
      await store.delete({ prefix: 'filler/' })
      await service.eventually(() =>
        expect(store.server.status().machine.bytes).toBeLessThan(limits.quotaBytes / 2),
      )
    },
  }
}

/** Fills a disk. With `isLogFull`, even the space that the log has reserved is unusable. */
async function fillDisk(service: SimulatedService, id: string, isLogFull: boolean): Promise<void> {
  const { disk } = service.host(id)
  disk.capacity = 0
  const writer = service.member('b')
  if (!isLogFull) await writer.machines.db.run("INSERT INTO notes VALUES ('')")
  else for (let n = 0; n < 20; n++) await writer.delete('x'.repeat(50_000))
}

function staleCopyOf(caller: string): Excuse {
  const reason = 'the member with the full disk cannot update its own copy'
  return {
    lacks: 'copy',
    caller,
    outcome: /^(TIMEOUT: .*disk.* is full|waits)|etcdserver: request timed out/,
    reason,
  }
}

function fullDisk(id: string, isLogFull: boolean): Condition<SimulatedService> {
  return {
    begin: (service) => fillDisk(service, id, isLogFull),
    end: async (service) => service.host(id).disk.empty(),
    callers: `b${id}`,
    excuses: [staleCopyOf(id)],
    unhealthy: id,
    warning: 'DISK_FULL',
    line: new RegExp(`^${id} is out of disk space$`),
  }
}

export const simulatedConditions = {
  'a voter is down': voterDown,
  'a voter is frozen': frozen('c'),
  'the leader is frozen': {
    ...frozen('a'),
    excuses: [
      {
        lacks: 'log',
        outcome: /etcdserver: request timed out$/,
        reason: "etcd's API has no sessions, so it cannot repeat a write to the frozen leader",
      },
    ],
  },
  'a learner is down': {
    create: (service) =>
      service.start('abc').then(() => service.add('d', { initial: 'abc' }, false)),
    begin: (service) => service.stop('d'),
    end: (service) => service.start('d'),
    line: /^d is unreachable$/,
  },
  'grown from one, and a voter is down': { ...voterDown, create: (service) => grow(service) },
  'an old store got its database later, and a voter is down': {
    ...voterDown,
    async create(service) {
      await service.start('abc', { withoutMachines: true, isPrevious: true })
      await service.ready()
      await service.stop('abc')
      await service.start('abc', { withoutMachines: false })
    },
  },
  '85 % of the quota': {
    ...quotaAt(0.85),
    excuses: [{ lacks: 'jobs', outcome: /^noSpace/, reason: 'jobs and messages are refused' }],
    warning: 'STORE_NEARLY_FULL',
    line: /^The store is nearly full, and at its limit for new jobs$/,
  },
  '100 % of the quota': {
    ...quotaAt(1),
    excuses: [
      {
        lacks: 'quota',
        outcome: /^(noSpace|waits)|database space exceeded$/,
        reason: 'the store is full',
      },
    ],
    warning: 'STORE_FULL',
    line: /^The store is full$/,
  },
  "a follower's database has no space": fullDisk('c', false),
  "a follower's log has no space": fullDisk('c', true),
  "the leader's disk is full": {
    ...fullDisk('a', false),
    excuses: [
      staleCopyOf('a'),
      {
        lacks: 'log',
        outcome: /etcdserver: request timed out$/,
        reason: "etcd's API has no sessions, so it cannot repeat a write during the handover",
      },
    ],
  },
  'a full disk beside a dead member': {
    begin: (service) => fillDisk(service, 'c', true).then(() => service.stop('b')),
    end: (service) => service.start('b').then(() => service.host('c').disk.empty()),
    callers: 'ac',
    excuses: [
      {
        lacks: 'log',
        outcome: /^((DISK_FULL|TIMEOUT): .*the disk of c is full; b does not answer|waits)/,
        reason: 'only one of three voters can store entries',
      },
      {
        lacks: 'log',
        outcome: /etcdserver: .*(request timed out|space exceeded)$/,
        reason: "the same, in the words of etcd's API",
      },
      {
        lacks: 'log',
        outcome: /^TIMEOUT: a large write was not sent completely$/,
        reason: 'the same, for a piece of a large write',
      },
      {
        lacks: 'log',
        outcome: /^REFUSED: c cannot take a snapshot: the disk of c has no space/,
        reason: 'a backup needs a new snapshot of the member with the full disk',
      },
      {
        lacks: 'copy',
        outcome: /^TIMEOUT: .*(has waited for|it waited for other writes)/,
        reason: 'a SQL write waits behind one that has no space',
      },
      {
        lacks: 'jobs',
        outcome: /^TIMEOUT: add to the queue .*: the cluster has not answered$/,
        reason: 'the check of the quota waits for an earlier job that has no space',
      },
      staleCopyOf('c'),
    ],
    unhealthy: 'ac',
    warning: 'DISK_FULL',
    line: /^Full disks prevent writes/,
  },
  'no majority': {
    begin: (service) => service.stop('bc'),
    end: (service) => service.start('bc'),
    callers: 'a',
    excuses: [
      {
        lacks: 'leader',
        outcome: /^(TIMEOUT|waits)|request timed out$/,
        reason: 'there is no majority',
      },
    ],
    unhealthy: 'a',
    warning: 'NO_LEADER',
    line: /^No majority/,
  },
} satisfies Record<string, Condition<SimulatedService>>

/** The conditions that the short forms of the table always run. */
export const hardestConditions = [
  'grown from one, and a voter is down',
  'an old store got its database later, and a voter is down',
  '85 % of the quota',
  '100 % of the quota',
  "the leader's disk is full",
  'a full disk beside a dead member',
] satisfies (keyof typeof simulatedConditions)[]

async function redeploy(service: Service, isPrevious: boolean): Promise<void> {
  await service.stop('a')
  await service.start('a', { isPrevious })
  await service.ready()
}

export const realConditions: Record<string, Condition<RealService>> = {
  'the leader runs the previous release': {
    // Once all members have run this release, none can return to the previous one.
    create: (service) => service.start('a', { isPrevious: true }).then(() => service.start('bc')),
    begin: (service) => redeploy(service, true),
    end: (service) => redeploy(service, false),
    callers: 'b',
    line: /^$/,
  },
  'upgraded, grown from one, and a voter is down': {
    ...voterDown,
    create: (service) => grow(service, true),
  },
  'restored, and a voter is down': {
    ...voterDown,
    async begin(service) {
      await service.restore()
      await service.ready()
      await service.stop('c')
    },
  },
}
