/** Members of `openReplica` in this process, with a list of strings as their state. */
import { onTestFinished } from 'vitest'
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import {
  type KontikiReplica,
  memoryNetwork,
  memoryStorage,
  openReplica,
  type ReplicaSettings,
  type ReplicaStorage,
  type StateMachine,
} from '../../src/replica.ts'

export class List implements StateMachine<string, null, number, string[]> {
  items: string[] = []

  apply(item: string): number {
    return this.items.push(item)
  }

  query(): string[] {
    return this.items
  }

  snapshot(): Uint8Array[] {
    return [utf8Encode(JSON.stringify(this.items))]
  }

  restore([bytes]: Iterable<Uint8Array>): void {
    this.items = JSON.parse(utf8Decode(bytes as Uint8Array) as string)
  }
}

export type Member = KontikiReplica<string, null, number, string[]>
export type Settings = Partial<ReplicaSettings<string, null, number, string[]>>

export class Cluster {
  readonly network = memoryNetwork()
  readonly storages = new Map<string, ReplicaStorage>()
  /** Each as `id CODE text`. */
  readonly warnings: string[] = []
  readonly #members: Member[] = []

  async open(id: string, settings: Settings = {}): Promise<Member> {
    const storage = settings.storage ?? this.storages.get(id) ?? memoryStorage()
    this.storages.set(id, storage)
    const member = await openReplica({
      id,
      voters: settings.join ? undefined : ['a', 'b', 'c'],
      stateMachine: new List(),
      transport: this.network.transport(id),
      timeoutMs: 60_000,
      raft: {
        electionTimeoutMinMs: 50,
        electionTimeoutMaxMs: 100,
        heartbeatIntervalMs: 10,
        adaptiveTimeoutMaxMs: 5000,
      },
      ...settings,
      storage,
    })
    this.#members.push(member)
    // The last member that closes alone waits in vain for a majority, to close its session.
    onTestFinished(async () => void (await Promise.all(this.#members.map((one) => one.close()))))
    member.on('warning', ({ code, text }) => this.warnings.push(`${id} ${code} ${text}`))
    return member
  }

  async start(
    settingsOf: (id: string) => Settings = () => ({}),
  ): Promise<[Member, Member, Member]> {
    const open = (id: string) => this.open(id, settingsOf(id))
    const members = await Promise.all([open('a'), open('b'), open('c')])
    await Promise.all(members.map((member) => member.ready()))
    return members
  }

  hasWarned(pattern: RegExp): boolean {
    return this.warnings.some((warning) => pattern.test(warning))
  }
}

export function failureOf(member: Member): Promise<Error> {
  return new Promise((resolve) => member.on('error', resolve))
}
