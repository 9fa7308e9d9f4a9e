// Mutants of libSQL's streams, and of `PRAGMA foreign_keys`. list.mjs describes the fields.

const source = 'packages/sqlite/src'
const streamTests = ['packages/sqlite/test/hrana/streams.test.ts']
const connectionTests = ['packages/sqlite/test/foreign-keys/connections.test.ts']
const keyTests = ['packages/sqlite/test/foreign-keys/rule.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfStreams = [
  {
    name: 'closed-stream-reports-a-transaction',
    file: `${source}/hrana/transaction-state.ts`,
    replace: 'if (closesStream) this.enter',
    by: 'if (false) this.enter',
    bug: 'after a failed COMMIT, the client for Python omits BEGIN, and a write commits alone',
    tests: streamTests,
  },
  {
    name: 'script-rounds-large-integers',
    file: `${source}/client/literal-inserts.ts`,
    replace: 'Number.isSafeInteger(Number(integer))',
    by: 'Number.isInteger(Number(integer))',
    bug: 'a long script stores an id above 2^53 with other digits',
    tests: ['packages/sqlite/test/hrana/literal-inserts.test.ts'],
  },
  {
    name: 'failed-begin-outlasts-its-request',
    file: `${source}/hrana/transaction-state.ts`,
    replace: "else if (state.kind === 'beginFailed')",
    by: 'else if (false)',
    bug: 'a connection repeats the error of one BEGIN for ever',
    tests: streamTests,
  },
  {
    name: 'write-runs-after-a-failed-commit',
    file: `${source}/hrana/connection.ts`,
    replace: "state.kind === 'ended' && kind === 'query'",
    by: "state.kind === 'ended'",
    bug: 'a write that was meant for the transaction commits alone',
    tests: streamTests,
  },
  {
    name: 'idle-transaction-ends-silently',
    file: `${source}/hrana/stream.ts`,
    replace: 'return this.#connection.abort(error)',
    by: 'return this.#connection.rollback()',
    bug: 'the second half of an expired transaction commits alone',
    tests: streamTests,
  },
  {
    name: 'new-stream-displaces-a-transaction',
    file: `${source}/hrana/open-streams.ts`,
    replace: 'if (stream.hasOpenTransaction) continue',
    by: '',
    bug: 'many idle connections end the transaction of another client',
    tests: streamTests,
  },
  {
    name: 'lost-stream-runs-more-than-rollback',
    file: `${source}/hrana/lost-stream.ts`,
    replace: 'steps?.length === 1',
    by: 'steps !== undefined',
    bug: 'a request that a proxy sends twice is applied twice',
    tests: streamTests,
  },
]

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfForeignKeys = [
  {
    name: 'leftover-pragma-never-ends',
    file: `${source}/foreign-keys/stream-keys.ts`,
    replace: 'this.#clock.now() + lastsMs',
    by: 'Infinity',
    bug: 'one forgotten pragma makes cascades fail for ever',
    tests: connectionTests,
  },
  {
    name: 'migration-ends-the-pragma-of-another',
    file: `${source}/foreign-keys/stream-keys.ts`,
    replace: "setting === 'on' && !this.hasOwnOff",
    by: "setting === 'on'",
    bug: 'a client that has turned foreign keys off loses child rows to a cascade',
    tests: connectionTests,
  },
  {
    name: 'leftover-pragma-permits-orphans',
    file: `${source}/session/session.ts`,
    replace: 'if (!hasOwnOff) throw error',
    by: '',
    bug: 'a DELETE leaves orphans, because another connection has turned foreign keys off',
    tests: connectionTests,
  },
  {
    name: 'orphans-counted-only-at-commit',
    file: `${source}/foreign-keys/transaction-keys.ts`,
    replace: 'this.#grownOrphans.size > 0 && verb !== this.#lastVerb',
    by: 'false',
    bug: 'a new parent gets the child rows of a deleted one',
    tests: keyTests,
  },
  {
    name: 'keys-of-a-new-table-are-missed',
    file: `${source}/foreign-keys/transaction-keys.ts`,
    replace: 'if (schemaVerbs.test(verb)) this.#schema = null',
    by: '',
    bug: 'a cascade into a table of the same transaction is skipped',
    tests: keyTests,
  },
  {
    name: 'late-pragma-undoes-a-cascade',
    file: `${source}/foreign-keys/transaction-keys.ts`,
    replace: 'host.restartWithoutKeys(probes)',
    by: 'host.restartWithoutKeys([])',
    bug: 'turning foreign keys off undoes their action for an earlier statement',
    tests: keyTests,
  },
]
