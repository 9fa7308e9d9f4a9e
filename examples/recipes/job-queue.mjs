// A queue whose jobs take effect exactly once. A worker claims a job with a lease, so the job is
// free again if the worker fails. A job can therefore begin several times. But its changes are in
// the transaction that finishes it, and that succeeds only for the worker with the current claim.

/** An id is recognized for this long after its job has ended. */
const outcomeTtl = '30d'

export class JobQueue {
  #store
  #prefix

  constructor(store, name) {
    this.#store = store
    this.#prefix = `queues/${encodeURIComponent(name)}/`
  }

  /** Adds a job, unless this id was added before. So it is safe to repeat after a timeout. */
  async add(id, input) {
    if (id === undefined) throw new TypeError('a job needs an id')
    const { job, outcome } = this.#keysOf(id)
    const { succeeded } = await this.#store.transaction({
      if: [job, outcome].map((key) => ({ key, version: 0 })),
      do: [{ put: job, value: { id, input } }],
    })
    return succeeded
  }

  /** Resolves with `{ error }`, which is null after a success; or with null before the end. */
  async outcome(id) {
    const entry = await this.#store.get(this.#keysOf(id).outcome)
    return entry === null ? null : entry.value
  }

  /**
   * Runs one job after another, oldest first. `handle` returns the changes of a job, as operations
   * of a transaction. Invalid changes count as its error. Rejects when the signal aborts.
   *
   * A job begins at most `attempts` times, so one that crashes its workers is given up. If `handle`
   * throws, the job has failed for good, unless `delayMs` is set: the job then begins again after
   * that time, which doubles with each attempt, up to an hour. `onError` receives each error.
   */
  work(handle, { signal, ttl = '10s', ...rules } = {}) {
    const worker = { ...rules, handle }
    const workWithOneLease = async () => {
      const lease = await this.#store.lease(ttl, { signal })
      const ended = signal ? AbortSignal.any([signal, lease.signal]) : lease.signal
      try {
        for await (const job of this.#freeJobs(ended)) await this.#run(job, worker, lease, ended)
      } finally {
        await lease.close()
      }
    }
    return this.#store.retry(workWithOneLease, { signal })
  }

  async *#freeJobs(signal) {
    const prefix = `${this.#prefix}open/`
    for await (const entries of this.#store.observe({ prefix }, { signal })) {
      const keys = new Set(entries.map(({ key }) => key))
      // Jobs and claims both contain the id.
      const isFree = ({ value }) => !keys.has(this.#keysOf(value.id).claim)
      const free = entries.filter(isFree)
      yield* free.sort((a, b) => a.createRevision - b.createRevision)
    }
  }

  async #run(
    { value: { id, input, begun = 0 }, modRevision },
    { handle, attempts = 5, delayMs = 0, onError },
    lease,
    signal,
  ) {
    const { job, claim, outcome } = this.#keysOf(id)
    signal.throwIfAborted()
    const claimed = await this.#store.transaction({
      if: [
        { key: job, modRevision },
        { key: claim, version: 0 },
      ],
      // The attempt is counted before it begins, because a worker that crashes cannot count it.
      do: [
        { put: claim, value: { id }, lease },
        { put: job, value: { id, input, begun: begun + 1 } },
      ],
    })
    if (!claimed.succeeded) return
    const stillClaimed = [{ key: claim, modRevision: claimed.revision }]
    const commit = (changes) => {
      const send = () => this.#store.transaction({ if: stillClaimed, do: changes })
      return this.#store.retry(send, { signal })
    }
    const finish = (error, changes = []) => {
      const record = { put: outcome, value: { error }, ttl: outcomeTtl }
      return commit([...changes, record, { delete: job }, { delete: claim }])
    }
    try {
      if (begun >= attempts) throw new Error(`given up after ${attempts} attempts`)
      await finish(null, (await handle(input, { id, signal })) ?? [])
    } catch (cause) {
      signal.throwIfAborted() // an interrupted job remains for another worker
      if (Object(cause).code === 'noSpace') throw cause // a full store is no fault of the job
      onError?.(cause)
      // A claim that belongs to no worker holds the job back until that claim expires.
      const ttl = `${Math.min(delayMs * 2 ** begun, 3_600_000)}ms`
      if (delayMs > 0 && begun + 1 < attempts) await commit([{ put: claim, value: { id }, ttl }])
      else await finish(String(cause).slice(0, 1000))
    }
  }

  #keysOf(id) {
    const key = (folder) => `${this.#prefix}${folder}/${id}`
    return { job: key('open/jobs'), claim: key('open/claims'), outcome: key('outcomes') }
  }
}
