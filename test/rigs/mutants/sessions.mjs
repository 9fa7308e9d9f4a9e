// Mutants of sessions (§6.3) and of the service for clients. list.mjs describes the fields. All
// runs of these mutants have clients with sessions.

const sessionMachine = 'packages/kontiki/src/consensus/state-machine/session-machine.ts'

/** @type {import('./list.mjs').Mutant[]} */
const sessions = [
  {
    name: 'retry-applied-twice',
    file: sessionMachine,
    replace: '    if (stored !== null) return stored\n',
    by: '    if (stored !== null) return this.#execute(entry, request.command)\n',
    bug: 'a repeated request is executed again (summitdb 5, atomix 330)',
  },
  {
    name: 'discarded-repeat-executed',
    file: sessionMachine,
    replace: '    if (sequenceNum < lowest) return discardedResponse\n',
    by: '    if (sequenceNum < lowest) return null\n',
    bug: 'a late repeat whose response was discarded is executed again (§6.3)',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'expired-session-recreated',
    file: sessionMachine,
    replace:
      '    const session = this.#touchSession(request.clientId)\n' +
      '    if (session === undefined) return unknownSession',
    by:
      '    const session =\n' +
      '      this.#touchSession(request.clientId) ??\n' +
      '      this.#sessions.open(request.clientId, this.#timeMs)\n' +
      '    if (session === undefined) return unknownSession',
    bug: 'a request without a session creates one: a repeat after expiry is executed again',
  },
  {
    name: 'response-of-another-client',
    file: sessionMachine,
    replace: '    const stored = session.response(sequenceNum)\n',
    by:
      '    let stored = session.response(sequenceNum)\n' +
      '    for (const other of this.#sessions) stored ??= other.response(sequenceNum)\n',
    bug: 'responses are stored by sequence number alone: a client gets that of another one',
  },
  {
    name: 'only-last-response-kept',
    file: 'packages/kontiki/src/consensus/state-machine/session-table.ts',
    replace: '    this.#responses.set(sequenceNum, response)\n',
    by:
      '    for (const [other] of this.#responses.entries()) this.#responses.delete(other)\n' +
      '    this.#responsesBytes = 0\n' +
      '    this.#responses.set(sequenceNum, response)\n',
    bug: 'only the last response is stored, but a client has several open requests (§6.3)',
  },
  {
    name: 'response-dropped-at-its-own-number',
    file: 'packages/kontiki/src/consensus/state-machine/session-table.ts',
    replace: '      for (let number = from; number < lowestUnanswered; number++)',
    by: '      for (let number = from; number <= lowestUnanswered; number++)',
    bug: 'the response to the lowest unanswered request is dropped, and its repeat carried out',
  },
  {
    name: 'lowest-unanswered-ignored',
    file: sessionMachine,
    replace: '    session.discardBelow(lowest)\n',
    by: '',
    bug: 'responses are stored forever, until requests are refused as overloaded',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'lowest-unanswered-goes-back',
    file: sessionMachine,
    replace: '    const lowest = Math.max(lowestUnanswered, session.lowestUnanswered)\n',
    by: '    const lowest = lowestUnanswered\n',
    bug: 'a late repeat with an old lowestUnanswered is executed again',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'expiry-by-local-clock',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/replica/application.ts',
        replace: 'const outcome = applier.applyStep(entry)',
        by:
          'Object.assign(sessions, { localMs: driver.state.now })\n' +
          '    const outcome = applier.applyStep(entry)',
      },
      {
        file: sessionMachine,
        replace: '    this.#sessions.expireBefore(this.#timeMs - this.#rules.sessionTimeoutMs)\n',
        by:
          '    const { localMs } = this as unknown as { localMs: number }\n' +
          '    const table = this.#sessions as unknown as { seen: Map<number, number> }\n' +
          '    table.seen ??= new Map()\n' +
          '    for (const one of [...this.#sessions]) {\n' +
          '      const key = one.clientId * 1e6 + one.responseCount\n' +
          '      if (!table.seen.has(key)) table.seen.set(key, localMs)\n' +
          '      const silentMs = localMs - (table.seen.get(key) ?? localMs)\n' +
          '      if (silentMs <= this.#rules.sessionTimeoutMs) continue\n' +
          '      this.#sessions.close(one.clientId)\n' +
          '    }\n',
      },
    ],
    bug: "sessions expire by each server's own clock: servers differ (LogCabin 10b42c6)",
  },
  {
    name: 'cluster-time-goes-back',
    file: sessionMachine,
    replace:
      '    this.#timeMs = Math.max(this.#timeMs, Math.min(timeMs, this.#timeMs + leapMaxMs))\n',
    by: '    this.#timeMs = Math.min(timeMs, this.#timeMs + leapMaxMs)\n',
    bug: 'the time of the log follows the clock of each leader, even backwards',
    tests: [
      'packages/kontiki/test/state-machine/sessions.test.ts',
      'packages/kontiki/test/state-machine/cluster-clock.test.ts',
    ],
  },
  {
    name: 'wild-clock-believed',
    file: sessionMachine,
    replace:
      '    this.#timeMs = Math.max(this.#timeMs, Math.min(timeMs, this.#timeMs + leapMaxMs))\n',
    by: '    this.#timeMs = Math.max(this.#timeMs, timeMs + 0 * leapMaxMs)\n',
    bug: 'one entry with a wild clock expires every session',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'new-leader-takes-its-own-time',
    file: 'packages/kontiki/src/consensus/state-machine/cluster-clock.ts',
    replace: '    this.#timeMs = appliedMs\n',
    by: '    this.#timeMs = now\n',
    bug: "a new leader begins with its own clock's time: sessions expire, or never do",
    tests: ['packages/kontiki/test/state-machine/cluster-clock.test.ts'],
  },
  {
    name: 'activity-not-counted',
    file: sessionMachine,
    replace: '    if (session !== undefined) this.#sessions.touch(session, this.#timeMs)\n',
    by: '',
    bug: 'sessions expire a timeout after their registration, however active',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'oldest-session-not-least-active',
    file: 'packages/kontiki/src/consensus/state-machine/session-table.ts',
    replace: '    this.#unlink(session)\n    this.#append(session)\n',
    by: '',
    bug: 'the first session to expire is the oldest one, even if it is active',
    tests: [
      'packages/kontiki/test/state-machine/sessions.test.ts',
      'packages/kontiki/test/state-machine/session-properties.test.ts',
    ],
  },
  {
    name: 'refusal-not-stored',
    file: sessionMachine,
    replace: '    else session.keep(sequenceNum, response)\n',
    by: "    else if (response.kind === 'applied') session.keep(sequenceNum, response)\n",
    bug: 'the repeat of a refused command may be executed',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'local-failure-skipped',
    file: sessionMachine,
    replace: '      if (failure === null && isLocalFailure(error)) throw error\n',
    by: '',
    bug: 'a server that ran out of stack or memory in a command continues with another state',
    tests: ['packages/kontiki/test/state-machine'],
  },
  {
    name: 'failed-command-executed-again',
    file: sessionMachine,
    replace: '    else session.keep(sequenceNum, response)\n',
    by: "    else if (response.kind !== 'failed') session.keep(sequenceNum, response)\n",
    bug: 'a command at which the state machine threw is executed again by its repeat',
    tests: ['packages/kontiki/test/state-machine/sessions.test.ts'],
  },
  {
    name: 'sessions-not-in-snapshot',
    file: sessionMachine,
    replace: '    this.#sessions = sessions\n',
    by: '    this.#sessions = sessions.size < 0 ? sessions : new SessionTable()\n',
    bug: 'a server that starts from a snapshot has no sessions, and differs',
    tests: ['packages/kontiki/test/state-machine'],
  },
  {
    name: 'cluster-time-not-in-snapshot',
    file: sessionMachine,
    replace: '    this.#timeMs = header.timeMs\n',
    by: '',
    bug: 'a server that starts from a snapshot expires sessions at another time than the others',
    tests: ['packages/kontiki/test/state-machine'],
  },
]

/** @type {import('./list.mjs').Mutant[]} */
const service = [
  {
    name: 'waiter-answered-for-another-entry',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/replica/client-service.ts',
        replace: '    if (waiter.term !== term) {\n',
        by: '    if (waiter.term > term) {\n',
      },
      {
        file: 'packages/kontiki/src/consensus/replica/client-service.ts',
        replace:
          '    for (const { callers } of this.#waiters.takeAccepted()) {\n' +
          '      fail(callers, this.#refusals.unknown(',
        by:
          '    for (const { callers } of [] as { callers: Caller[] }[]) {\n' +
          '      fail(callers, this.#refusals.unknown(',
      },
    ],
    bug: "a request gets the answer of another leader's entry at its index (etcd, dragonboat)",
  },
  {
    name: 'unknown-told-as-no-effect',
    file: 'packages/kontiki/src/consensus/replica/client-service.ts',
    replace: "this.#refusals.unknown('leadership was lost while it waited')",
    by: "this.#refusals.notLeader('leadership was lost while it waited')",
    bug: 'a request in the log of a former leader is reported as not applied',
  },
  {
    name: 'repeat-joins-another-client',
    file: 'packages/kontiki/src/consensus/replica/waiters.ts',
    replace: '    return this.#sessions.get(clientId)?.get(sequenceNum) ?? null\n',
    by:
      '    const rings = clientId === 0 ? [] : [...this.#sessions.values()]\n' +
      '    return rings.map((ring) => ring.get(sequenceNum)).find((one) => one !== null) ?? null\n',
    bug: 'requests of two clients with the same number count as repeats',
  },
  {
    name: 'stored-response-instead-of-execution',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/replica/client-service.ts',
        replace: "request.kind === 'clientRequest' && request.clientId !== 0",
        by: "request.kind === 'clientRequest'",
      },
      {
        file: 'packages/kontiki/src/consensus/replica/client-service.ts',
        replace: 'const clientId = isNumbered ? request.clientId : 0',
        by: 'const clientId = isNumbered ? request.clientId || 1e9 : 0',
      },
    ],
    bug: 'commands without a session count as repeats of each other',
  },
  {
    name: 'query-before-its-index',
    file: 'packages/kontiki/src/consensus/replica/queries.ts',
    replace: '    } else if (answer.index <= this.#lastApplied) {\n',
    by: '    } else if (answer.index >= 0) {\n',
    bug: 'a read is answered before everything up to its index is applied (§6.4)',
  },
  {
    name: 'waiting-reads-left-hanging',
    file: 'packages/kontiki/src/consensus/replica/queries.ts',
    replace: '    const readers = this.#unapplied.splice(0).map(({ reader }) => reader)\n',
    by: '    const readers: PendingQuery[] = []\n',
    bug: 'reads wait forever after their leader has gone',
    tests: ['packages/kontiki/test/replica'],
  },
  {
    name: 'stale-reads-for-all',
    file: 'packages/kontiki/src/consensus/replica/queries.ts',
    replace: "    if (consistency === 'stale') {\n",
    by: "    if (consistency !== 'lease') {\n",
    bug: 'every server answers linearizable reads from its own state (etcd before 3.0)',
  },
  {
    name: 'accepted-command-refused-at-step-down',
    file: 'packages/kontiki/src/consensus/replica/client-service.ts',
    replace: "this.#refusals.unknown('leadership was lost'))",
    by: 'this.#refusals.notLeader())',
    bug: 'a command accepted in the turn of a step-down is reported as not applied',
  },
  {
    name: 'accepted-command-refused-at-close',
    file: 'packages/kontiki/src/consensus/replica/client-service.ts',
    replace: "fail(unknown, failure('unknown', message))",
    by: "fail(unknown, failure('unavailable', message))",
    bug: 'a closing leader reports accepted commands as not applied',
  },
  {
    name: 'session-evicted-early',
    file: 'packages/kontiki/src/consensus/state-machine/session-machine.ts',
    replace: 'this.#timeMs - this.#rules.sessionTimeoutMs)',
    by: 'this.#timeMs - this.#rules.sessionTimeoutMs / 2)',
    bug: 'sessions expire after half of their timeout',
  },
  {
    name: 'renewal-despite-proposed-checkpoint',
    file: 'packages/kontiki/src/store/machine/lease-checkpoints.ts',
    replace: ' && !this.#proposedLeaseIds.has(leaseId)',
    by: '',
    bug: 'a checkpoint in flight shortens a renewed lease',
  },
]

const all = [...sessions, ...service]

export const mutantsOfSessions = all.map((mutant) => ({
  ...mutant,
  overrides: { workload: 'sessions', ...mutant.overrides },
}))
