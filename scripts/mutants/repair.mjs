// Mutants of the rules by which a member repairs itself without an operator. The rules of the
// rebuild term in the core are in rebuild.mjs.

const members = { members: true, servers: 3 }
const onDisk = { onDisk: true }
const selfRepair = ['packages/kontiki/test/library/self-repair.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfRepair = [
  {
    name: 'rebuilt-in-the-leaders-term',
    file: 'packages/kontiki/src/member/repairs.ts',
    replace: 'leaderTerm + termMargin',
    by: 'leaderTerm + 0 * termMargin',
    bug: 'a server whose bound on terms is lost or old votes again in a term that it has used',
    overrides: members,
  },
  {
    name: 'rebuilt-without-a-majority',
    file: 'packages/kontiki/src/member/leader-probe.ts',
    replace: '    if (term > this.#term) [',
    by: '    if (term > 0) return term\n    if (term > this.#term) [',
    bug: 'a damaged majority sets its files aside for a leader that is about to step down',
    overrides: members,
  },
  {
    name: 'rebuild-ends-with-its-file',
    file: 'packages/kontiki/src/member/directory.ts',
    replace: '!log.isBlank && log.lastTerm === log.currentTerm',
    by: 'log.lastTerm >= 0',
    bug: 'a server that loses terms.json during its rebuild votes with a part of its log',
    overrides: members,
  },
  {
    name: 'older-copy-keeps-its-count',
    file: 'packages/kontiki/src/member/directory.ts',
    replace: 'this.#parts.checksum, rebuildTerm)',
    by: 'this.#parts.checksum, 0 * rebuildTerm)',
    bug: 'a repaired older copy is refused again and again for its count of starts',
    tests: selfRepair,
  },
  {
    name: 'older-copy-votes-at-once',
    file: 'packages/kontiki/src/member/member.ts',
    replace: '        replica.rebuildFrom(rebuildTerm)\n',
    by: '',
    bug: 'an older copy takes part again with the votes and entries of the copy',
    overrides: members,
  },
  {
    name: 'segment-removed-before-its-snapshot',
    file: 'packages/kontiki/src/storage/file-repair.ts',
    replace: 'if (needed > covered) return',
    by: 'if (needed > covered && covered < 0) return',
    bug: 'a repair removes a damaged segment whose entries no snapshot covers',
    overrides: members,
  },
  {
    name: 'damaged-segment-stays-in-use',
    file: 'packages/kontiki/src/storage/file-repair.ts',
    replace: '      this.#log.leaveSegment()\n',
    by: '',
    bug: 'a server goes on acknowledging entries that it writes into a deleted file',
    overrides: { onDisk: true, faults: ['cutFiles', 'bitFlips', 'lostFiles'] },
  },
  {
    name: 'needed-segment-set-aside',
    file: 'packages/kontiki/src/storage/set-aside.ts',
    replace: '    if (broken === null) {',
    by: '    if (broken === null || numbers.length === 1) {',
    bug: 'a start sets damaged segments aside, although no other file holds their entries',
    overrides: members,
  },
  {
    name: 'new-files-beside-an-old-snapshot',
    file: 'packages/kontiki/src/member/repairs.ts',
    replace: 'termMin, machineFiles === undefined,',
    by: 'termMin, true,',
    bug: 'the empty files of a state machine are continued from a snapshot that omits them',
    overrides: onDisk,
  },
  {
    name: 'leader-asked-at-once',
    file: 'packages/kontiki/src/member/leader-probe.ts',
    replace: 'now - this.#heardSince >= patienceMs',
    by: 'now - this.#heardSince >= 0 * patienceMs',
    bug: 'a damaged server trusts a leader of an earlier release that has lost its majority',
    tests: selfRepair,
  },
  {
    name: 'older-copy-forgotten',
    file: 'packages/kontiki/src/member/directory.ts',
    replace: '      this.#requireCurrent()\n',
    by: "      if (logId === '') this.#requireCurrent()\n",
    bug: 'an older copy votes again after it and the other servers have restarted',
    tests: selfRepair,
  },
]
