// Mutants of the drafts and the answers of `defineMachine`. list.mjs describes the fields. The
// simulator's programs make no mistakes, so tests make them.

const runs = 'packages/kontiki/src/api/machines/function-runs.ts'
const answers = 'packages/kontiki/src/consensus/replica/majority-answers.ts'

const testsOfCommands = ['packages/kontiki/test/machines/atomic-commands.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfMachines = [
  {
    name: 'refused-command-keeps-changes',
    file: runs,
    replace: "  if ('refusal' in ending.reply) return second\n",
    by: '',
    bug: 'a command that is refused halfway changes the state',
    tests: testsOfCommands,
  },
  {
    name: 'second-run-ignored',
    file: runs,
    replace: '  if (!isSame) return undone(new Error(nondeterminismText(first, second)))\n',
    by: '',
    bug: 'a command that is not deterministic gives each server another state',
    tests: testsOfCommands,
  },
  {
    name: 'answer-without-majority',
    file: answers,
    replace: 'if (!isExecuted || index <= agreement.track(machine.answers.key).agreedIndex) {',
    by: 'if (!isExecuted || index >= 0) {',
    bug: 'a server with other rules gives a caller a result that no other server has',
    tests: ['packages/kontiki/test/machines/majority-answers.cpu.slow.test.ts'],
  },
]
