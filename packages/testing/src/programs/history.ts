/**
 * The record of what really happened in the store: each change, at the time when the first server
 * applied it. The checkers compare the programs' observations with this record.
 */

import type { Steps } from 'kontiki/internal/base/steps.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { ApplyContext } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  defaultWatch,
  everyKey,
  type KeyValue,
  type ListedResult,
  MigratingStore,
  type Principal,
  type StoreMachine,
  type StoreQuery,
} from 'kontiki/internal/store/machine/index.js'
import { textOf } from 'kontiki/internal/store/protocol/index.js'
import type { HostWorld } from '../sim/index.ts'

export interface RecordedChange {
  /** The number of restores and recoveries before the change. */
  readonly generation: number
  readonly revision: number
  readonly key: string
  /** The new value; null for a deletion. */
  readonly value: string | null
}

/** A key from its creation to its deletion. */
export interface KeyLifetime {
  readonly key: string
  readonly createRevision: number
  leaseId: bigint
  modRevision: number
  value: string
  /** When the key was deleted, and whether the operator did it; null while the key exists. */
  end: { readonly atMs: Milliseconds; readonly isByOperator: boolean } | null
}

export class History {
  /** All changes in order, including those that a restore or a recovery has lost. */
  readonly changes: RecordedChange[] = []
  readonly keyLifetimes: KeyLifetime[] = []
  /** How many of the first `changes` were acknowledged to at least one program. */
  acknowledgedCount = 0
  /** The highest revision up to which any server has compacted its store. */
  compactRevision = 0
  /** For each lease, its time to live, and when it was granted or a leader last renewed it. */
  readonly leases: Map<bigint, { ttlSeconds: number; servedAtMs: Milliseconds }> = new Map()
  /** Called after each revision, and after a restore or a recovery. */
  onKeysChanged: () => void = () => {}
  /** Called before a change is recorded, with the key's previous record, if it exists. */
  onChange: (before: KeyLifetime | undefined, change: RecordedChange) => void = () => {}
  /** The number of restores and recoveries. */
  generation = 0
  /** True after a restore or a recovery, until the first server has loaded the restored data. */
  awaitsRestoredData = false
  readonly world: HostWorld
  readonly #existingKeys = new Map<string, KeyLifetime>()
  #revision = 1

  constructor(world: HostWorld) {
    this.world = world
  }

  get(key: string): KeyLifetime | undefined {
    return this.#existingKeys.get(key)
  }

  /** Returns the keys with a prefix that exist now, the oldest first. */
  existing(prefix: string): KeyLifetime[] {
    const found = [...this.#existingKeys.values()].filter(({ key }) => key.startsWith(prefix))
    return found.sort((one, other) => one.createRevision - other.createRevision)
  }

  /** Marks a revision as acknowledged. Returns the number of changes up to and including it. */
  acknowledge(revision: number): number {
    const count = this.changes.findLastIndex((change) => change.revision === revision) + 1
    this.acknowledgedCount = Math.max(this.acknowledgedCount, count)
    return count
  }

  /** Replaces the recorded keys with those of a server that has just loaded restored data. */
  adoptRestoredData(machine: StoreMachine): void {
    this.awaitsRestoredData = false
    this.generation += 1
    this.#revision = machine.watches.revision
    this.compactRevision = machine.watches.compactRevision
    for (const life of this.#existingKeys.values())
      life.end = { atMs: this.world.now, isByOperator: true }
    this.#existingKeys.clear()
    for (const entry of machine.page(everyKey, this.#revision, Infinity)) this.#recordPut(entry)
    this.onKeysChanged()
  }

  /** Records any leases and revisions of this server's store that are not in the history yet. */
  record(machine: StoreMachine): void {
    const [{ watches }, servedAtMs] = [machine, this.world.now]
    for (const { leaseId, ttlSeconds } of machine.leases())
      if (!this.leases.has(leaseId)) this.leases.set(leaseId, { ttlSeconds, servedAtMs })
    this.compactRevision = Math.max(this.compactRevision, watches.compactRevision)
    if (watches.revision <= this.#revision) return
    const watch = watches.open({ ...defaultWatch, fromRevision: this.#revision + 1 }, () => {})
    for (let message = watch.take(); message !== null; message = watch.take()) {
      const entries = message.kind === 'changes' ? message.changes.map(({ entry }) => entry) : []
      for (const [at, entry] of entries.entries()) {
        this.#recordChange(entry)
        if (entries[at + 1]?.modRevision !== entry.modRevision) this.onKeysChanged()
      }
    }
    watch.close()
    this.#revision = watches.revision
  }

  #recordChange(entry: KeyValue): void {
    const key = textOf(entry.key)
    const value = entry.createRevision === 0 ? null : textOf(entry.value)
    const change = { generation: this.generation, revision: entry.modRevision, key, value }
    this.onChange(this.#existingKeys.get(key), change)
    this.changes.push(change)
    if (value !== null) {
      this.#recordPut(entry)
      return
    }
    const life = this.#existingKeys.get(key) as KeyLifetime
    life.end = { atMs: this.world.now, isByOperator: this.world.faults.has('operator', 'acts') }
    this.#existingKeys.delete(key)
  }

  #recordPut({ key: bytes, value, createRevision, modRevision, leaseId }: KeyValue): void {
    const key = textOf(bytes)
    // A restore or a recovery can bring a deleted key back.
    let life = this.keyLifetimes.findLast(
      (one) => one.createRevision === createRevision && one.key === key,
    )
    if (life === undefined) {
      life = { key, createRevision, modRevision, leaseId, value: '', end: null }
      this.keyLifetimes.push(life)
    }
    Object.assign(life, { modRevision, leaseId, value: textOf(value), end: null })
    this.#existingKeys.set(key, life)
  }
}

/** A store that records its changes. Its tiny limits split commands and answers into parts. */
export class RecordedStore extends MigratingStore {
  readonly #history: History

  constructor(history: History) {
    super({ blockUnits: 1024, leafKeys: 8, changesBytes: 64, stepWork: 8 })
    this.#history = history
  }

  override *restoreInSteps(chunks: Iterable<Uint8Array>): Steps<void> {
    yield* super.restoreInSteps(chunks)
    if (this.#history.awaitsRestoredData) this.#history.adoptRestoredData(this)
  }

  override *answerInSteps(query: StoreQuery, by: Principal): Steps<ListedResult> {
    const result = yield* super.answerInSteps(query, by)
    const lease = query.kind === 'renewLease' && this.#history.leases.get(query.leaseId)
    if (lease && result.kind !== 'error') lease.servedAtMs = this.#history.world.now
    return result
  }

  override *applyInSteps(bytes: Uint8Array, context: ApplyContext): Steps<Uint8Array> {
    const steps = super.applyInSteps(bytes, context)
    try {
      for (;;) {
        const step = steps.next()
        // Record after each step: a revision can become visible before the last step.
        this.#history.record(this)
        if (step.done === true) return step.value
        yield
      }
    } finally {
      steps.return(bytes)
    }
  }
}
