// Mutants of machines on disk. list.mjs describes the fields.

const runner = 'packages/kontiki/src/state-machine/disk-runner.ts'
const overrides = { onDisk: true }

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfMachinesOnDisk = [
  {
    name: 'log-trimmed-before-the-files-are-durable',
    file: runner,
    replace: '    else this.#sync(taking)\n',
    by: '    else taking.next = { value: null }\n',
    bug: 'a snapshot does not sync the machine on disk: a power failure leaves a gap',
    overrides,
  },
  {
    name: 'results-forgotten-too-early',
    file: runner,
    replace: 'this.#port.sync(this.host.snapshotIndex, done)',
    by: 'this.#port.sync(this.#storedIndex, done)',
    bug: 'results are deleted before the snapshot with their sessions is durable',
    overrides,
  },
  {
    name: 'files-ahead-of-the-log',
    file: 'packages/kontiki/src/replica/disk-machines.ts',
    replace: 'Math.min(commitIndex, durableIndex, index',
    by: 'Math.min(commitIndex, index',
    bug: 'a machine on disk executes entries that a crash removes from its own log',
    overrides,
  },
  {
    name: 'repeat-in-a-batch',
    file: 'packages/kontiki/src/state-machine/look-ahead.ts',
    replace: ' ?? this.#session.response(sequenceNum)',
    by: ' ?? null',
    bug: 'a batch contains the repeat of a command that was executed before',
    overrides,
  },
]
