/** The program of the worker thread that runs a member for `openStore` with `thread: true`. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { Pace } from '../base/steps.ts'
import type {
  ByteClient,
  OperationSettings,
  ProposeSettings,
  QuerySettings,
  ServerEvents,
  SharedIdentity,
} from '../library/index.ts'
import { onAbort } from '../library/index.ts'
import type { LogIndex } from '../raft/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import { clusterMember, encodeInSteps, PrincipalPrefix } from '../store/index.ts'
import { asMember } from './as-member.ts'
import { openStoreMember, type RunningStore, type StoreMemberSettings } from './open-store.ts'
import {
  dataOf,
  type FromThread,
  type ThreadData,
  type ToThread,
  trimmed,
} from './thread-messages.ts'

type Signal = AbortSignal | undefined

interface Opened {
  readonly address: string
  readonly status: ServerStatus
}

const program = parentPort as MessagePort

function post(message: FromThread): void {
  program.postMessage(message)
}

/** The functions that the program calls. Each gets the signal of the call first. */
export class ThreadCalls {
  #member!: RunningStore
  #asMember!: ByteClient
  readonly #forwarders = new Map<keyof ServerEvents, (event: unknown) => void>()

  async open(
    signal: Signal,
    settings: StoreMemberSettings,
    identity: SharedIdentity,
  ): Promise<Opened> {
    this.#member = await openStoreMember(withSignal(settings, signal), {}, identity)
    const { server, machine } = this.#member
    this.#asMember = asMember(server, machine.access)
    const rare = ['role', 'term', 'leader', 'removed', 'added', 'decision', 'warning'] as const
    for (const name of rare) this.forward(signal, name, true)
    server.on('error', (error) => post({ kind: 'failed', error: dataOf(error) }))
    // The failures of waiting operations are sent first.
    server.on('closed', () => {
      setImmediate(() => post({ kind: 'event', name: 'closed', event: server.status() }))
    })
    return { address: server.address, status: server.status() }
  }

  forward(_: Signal, name: keyof ServerEvents, isWanted: boolean): void {
    const forwarder =
      this.#forwarders.get(name) ?? ((event) => post({ kind: 'event', name, event }))
    this.#forwarders.set(name, forwarder)
    this.#member.server[isWanted ? 'on' : 'off'](name, forwarder)
  }

  propose(
    signal: Signal,
    isOwn: boolean,
    command: Uint8Array,
    settings: ProposeSettings,
  ): Promise<Uint8Array> {
    return this.#client(isOwn).propose(command, withSignal(settings, signal))
  }

  query(
    signal: Signal,
    isOwn: boolean,
    query: Uint8Array,
    settings: QuerySettings,
  ): Promise<Uint8Array> {
    return this.#client(isOwn).query(query, withSignal(settings, signal))
  }

  ready(signal: Signal, settings: OperationSettings): Promise<void> {
    return this.#member.server.ready(withSignal(settings, signal))
  }

  /** Waits for the next changes in the state of this member. */
  async watch(signal: Signal, query: Uint8Array): Promise<Uint8Array> {
    let resume = (): void => {}
    const wake = (): void => void setImmediate(resume)
    const named = new PrincipalPrefix(clusterMember).before(query)
    const waiting = this.#member.machine.openWatch(named, wake)
    const forget = onAbort(signal, wake)
    try {
      for (;;) {
        signal?.throwIfAborted()
        const woken = new Promise<void>((resolve) => {
          resume = resolve
        })
        const answer = waiting.take()
        if (answer !== null) return answer
        await woken
      }
    } finally {
      forget()
      waiting.close()
    }
  }

  nextRevision(signal: Signal): number | Promise<number> {
    return this.#member.nextRevision(signal)
  }

  /** Returns the next revision; null if only the cluster has it. */
  knownNextRevision(_: Signal, seenRevision: number): number | null {
    this.#member.answered(seenRevision)
    const next = this.#member.nextRevision(AbortSignal.abort())
    return typeof next === 'number' ? next : null
  }

  async largeResult(_: Signal, index: LogIndex): Promise<Uint8Array> {
    return this.#member.inTurns(encodeInSteps(await this.#member.largeResult(index), new Pace()))
  }

  extend(_: Signal, moduleUrl: string, settings: unknown): Promise<unknown> {
    return this.#member.extend(moduleUrl, settings)
  }

  status(): ServerStatus {
    return this.#member.server.status()
  }

  close(): Promise<void> {
    return this.#member.close()
  }

  /** Requests of the store's own functions are always allowed. */
  #client(isOwn: boolean): ByteClient {
    return isOwn ? this.#asMember : this.#member.server
  }
}

function withSignal<Settings>(settings: Settings, signal: Signal): Settings {
  return signal === undefined ? settings : { ...settings, signal }
}

const calls = new ThreadCalls()
const running = new Map<number, AbortController>()

async function answer(call: Exclude<ToThread, { kind: 'abort' }>): Promise<FromThread> {
  const { id, name, given, isAborted } = call
  if (isAborted !== null) running.set(id, new AbortController())
  if (isAborted === true) running.get(id)?.abort()
  try {
    const all = [running.get(id)?.signal, ...given]
    const value: unknown = await Reflect.apply(calls[name as keyof ThreadCalls], calls, all)
    return { kind: 'resolved', id, value: trimmed(value) }
  } catch (error) {
    return { kind: 'rejected', id, error: dataOf(error) }
  } finally {
    running.delete(id)
  }
}

function unblock(message: FromThread): void {
  const { answers, answered } = workerData as ThreadData
  answers.postMessage(message)
  Atomics.add(answered, 0, 1)
  Atomics.notify(answered, 0)
}

program.on('message', (message: ToThread) => {
  if (message.kind === 'abort') running.get(message.id)?.abort()
  else void answer(message).then(message.kind === 'call' ? post : unblock)
})

// The program prints the warnings, unless it has turned that off.
process.removeAllListeners('warning')
process.on('warning', (warning) => post({ kind: 'processWarning', error: dataOf(warning) }))
