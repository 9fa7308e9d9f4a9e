// Mutants of the workers that share a member. list.mjs describes the fields.

const overrides = { programs: true }
const folder = 'packages/kontiki/src/cluster/worker-link'

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfWorkers = [
  {
    name: 'closing-worker-just-leaves',
    file: `${folder}/attachment.ts`,
    replace: 'if (handOverTimeoutMs === null) this.close()',
    by: 'if (handOverTimeoutMs !== 0) this.close()',
    bug: 'if all workers close together, the holder keeps its vote for a worker that closes too',
    tests: ['packages/kontiki/test/worker-link/decisions.test.ts'],
  },
  {
    name: 'workers-do-not-limit-features',
    file: `${folder}/workers.ts`,
    replace: 'return programs.length === 0 ? own',
    by: 'return programs.length >= 0 ? own',
    bug: 'one reloaded worker activates its version, which the other workers lack',
    overrides,
  },
  {
    name: 'takeover-forgets-old-workers',
    file: `${folder}/attachment.ts`,
    replace: 'return this.#report?.workerFeatures ?? null',
    by: 'return null',
    bug: 'a new worker that takes over activates its version before the old ones attach again',
    tests: ['packages/kontiki/test/worker-link/decisions.test.ts'],
  },
]
