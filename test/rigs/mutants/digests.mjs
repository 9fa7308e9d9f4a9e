// Mutants of the detection of servers whose states differ. list.mjs describes the fields. States
// never differ in the simulator as long as the code is correct, so tests create the differences.

const tests = ['packages/kontiki/test/replica/digests.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfDigests = [
  {
    name: 'digest-without-outcomes',
    file: 'packages/kontiki/src/consensus/state-machine/session-machine.ts',
    replace: 'writeOutcome(this.#digestInput.number(entry.index), outcome)',
    by: 'this.#digestInput.number(entry.index)',
    bug: 'the digest covers the applied entries but not their results',
    tests,
  },
  {
    name: 'digest-judged-without-a-majority',
    file: 'packages/kontiki/src/consensus/replica/state-digests.ts',
    replace:
      'if (hasQuorum(configuration, independentVotersOf(configuration, all, digest))) return',
    by: 'if (independentVotersOf(configuration, all, digest).size > 0) return',
    bug: 'the first server that reports a digest decides, and the others stop',
    tests,
  },
  {
    name: 'digest-of-a-sent-state-counts',
    file: 'packages/kontiki/src/consensus/replica/state-digests.ts',
    replace: 'byOrigin.set(voice.origin, id)',
    by: 'byOrigin.set(id, id)',
    bug: 'a wrong server and the one with its snapshot outvote the correct one',
    tests,
  },
  {
    name: 'digest-origin-forgotten',
    file: 'packages/kontiki/src/consensus/replica/replica.ts',
    replace: 'return this.#machine.snapshot(this.#checks.digests?.origin ?? this.id)',
    by: 'return this.#machine.snapshot(this.id)',
    bug: "after a restart, a received state counts as the server's own",
    tests,
  },
  {
    name: 'digest-verdict-of-anybody',
    file: 'packages/kontiki/src/consensus/replica/state-digests.ts',
    replace: '      if (from === leaderId) this.#compare(index, digest)\n',
    by: '      this.#compare(index, digest)\n',
    bug: 'a server with a wrong state can stop the others',
    tests,
  },
  {
    name: 'parted-leader-goes-on',
    file: 'packages/kontiki/src/consensus/replica/state-digests.ts',
    replace: '    this.#compare(index, right)\n  }\n',
    by: '  }\n',
    bug: 'a leader with a wrong state continues to answer, and sends its state to others',
    tests,
  },
  {
    name: 'parted-follower-not-told',
    file: 'packages/kontiki/src/consensus/replica/state-digests.ts',
    replace: 'if (id === state.id || (digest === right && origin === id)) continue',
    by: 'if (id === state.id || origin === id) continue',
    bug: 'the leader does not inform a follower whose state is wrong',
    tests,
  },
]
