// Mutants of the handling of disks. If the disk hangs, a leader steps down, and a follower does not
// become a candidate (§6.2). If the disk is full, a server accepts no more commands and loses
// nothing.

const plays = ['test/scenarios.test.ts']

/** The code that repeats a write after the disk was full. */
const retriedWrite =
  '        this.#retryIfFull(failure, done, () => ' +
  'this.#write(save, first, segment, left, done))'

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfDisks = [
  {
    name: 'read-waits-for-an-unsaved-offer',
    file: 'packages/kontiki/src/raft/reads.ts',
    replace: ' && !noOfferWasApplied(raft, leader, held.after)',
    by: '',
    bug: 'after an offer, no read is answered while the disks of the followers hang',
    tests: ['packages/testing/test/sim/answered-reads.test.ts'],
  },
  {
    name: 'earlier-report-releases-a-read',
    file: 'packages/kontiki/src/raft/offers.ts',
    replace: 'internal.durableAsOf <= (after.get(id) ?? Number.POSITIVE_INFINITY)',
    by: 'internal.durableAsOf === 0',
    bug: 'a read misses an offered entry that the follower has saved since its last report',
    tests: ['packages/kontiki/test/raft/offers.test.ts'],
  },
  {
    name: 'offer-beside-a-failed-voter',
    file: 'packages/kontiki/src/raft/offers.ts',
    replace: ' || !votersCanSave(raft, leader)',
    by: '',
    bug: 'a leader offers an entry that the third voter cannot help to commit',
    tests: ['packages/kontiki/test/raft/offers.test.ts'],
  },
  {
    name: 'hung-disk-keeps-leadership',
    file: 'packages/kontiki/src/raft/leadership.ts',
    replace: '  let since = diskBusySince(raft)\n',
    by: '  let since = diskBusySince(raft) > 0 ? Number.POSITIVE_INFINITY : 0\n',
    bug: 'a leader with a hanging disk stays leader, and prevents elections (§6.2)',
    tests: plays,
  },
  {
    name: 'hung-disk-comes-back',
    file: 'packages/kontiki/src/raft/election.ts',
    replace: 'if (!mayCampaign(raft) || diskIsStalled(raft) ||',
    by: 'if (!mayCampaign(raft) ||',
    bug: 'a server that cannot save its own vote raises terms again and again',
    tests: plays,
  },
  {
    name: 'slow-disk-is-silent',
    file: 'packages/kontiki/src/raft/disk.ts',
    replace: '  outbox.diskHeardAt = raft.now\n',
    by: '',
    bug: 'a leader steps down although its disk is slow but working',
    tests: plays,
  },
  {
    name: 'hung-disk-takes-over',
    file: 'packages/kontiki/src/raft/transfer.ts',
    replace: ' || diskIsStalled(raft)) return',
    by: ') return',
    bug: 'the leadership is transferred to a server that cannot save its own vote (§3.10)',
    tests: ['packages/kontiki/test/dissertation/6-2-routing-requests.test.ts'],
  },
  {
    name: 'full-follower-acknowledges',
    file: 'packages/kontiki/src/raft/append-entries.ts',
    replace: '    refuseForFullDisk(raft, request)\n    return',
    by:
      '    sendAfterSave(raft, appendEntriesAccepted(request, raft.currentTerm, ' +
      'prevLogIndex + request.entries.length, true))\n    return',
    bug: 'a follower with a full disk acknowledges entries that it has not stored (§3.5)',
  },
  {
    name: 'full-follower-refuses-foreign-leader',
    file: 'packages/kontiki/src/raft/append-entries.ts',
    replace: '  if (request.requestId === 0) return\n  const { log }',
    by: '  const { log }',
    bug: 'a leader of Listing 1 takes want of room for another log, and goes back to the beginning',
    tests: ['packages/kontiki/test/raft/disk-space.test.ts'],
  },
  {
    name: 'full-leader-takes-commands',
    file: 'packages/kontiki/src/raft/replication.ts',
    replace: "  if (!hasRoomToPropose(raft, role)) return 'diskFull'\n",
    by: '',
    bug: 'a leader with a full disk accepts commands that it cannot store',
    tests: plays,
  },
  {
    name: 'full-majority-is-not-seen',
    file: 'packages/kontiki/src/raft/disk.ts',
    replace: '  if (!isAnyFull) return true\n',
    by: '  if (isAnyFull || !isAnyFull) return true\n',
    bug: 'commands are accepted that no majority can store, and clients wait without an answer',
    tests: ['packages/kontiki/test/raft/disk-space.test.ts'],
  },
  {
    name: 'full-leader-stays',
    file: 'packages/kontiki/src/raft/leadership.ts',
    replace: '{ applies: (raft) => raft.diskIsFull, leave: handOverTo(isKnownToHaveRoom) },',
    by: '',
    bug: 'a leader with a full disk stays leader although others have space (§3.10)',
    tests: plays,
  },
  {
    name: 'full-disk-receives-leadership',
    file: 'packages/kontiki/src/raft/disk.ts',
    replace: 'if (peer.diskIsFull || peer.echoes !== true) return false',
    by: 'if (peer.echoes !== true) return false',
    bug: 'the leadership moves back and forth between servers with full disks',
    tests: plays,
  },
  {
    name: 'full-disk-stands-first',
    file: 'packages/kontiki/src/raft/election-timer.ts',
    replace: ' + (isUnfitToLead(raft) ? electionTimeoutMaxMs : 0)',
    by: '',
    bug: 'a server with a full disk becomes leader instead of one with space',
    tests: ['packages/kontiki/test/raft/disk-space.test.ts'],
  },
  {
    name: 'full-follower-is-flooded',
    file: 'packages/kontiki/src/raft/replication.ts',
    replace: '    } else if (peer.diskIsFull) {',
    by: '    } else if (peer.diskIsFull && peer.nextIndex < 0) {',
    bug: 'a follower that can store nothing gets the same entries again and again',
    tests: plays,
  },
  {
    name: 'full-disk-stops-the-server',
    file: 'packages/kontiki/src/storage/segments.ts',
    replace: "      } else if (error.code === 'FULL') {",
    by: "      } else if (error.code === 'FULL' && number < 0) {",
    bug: 'a save without space fails, and stops the server',
    overrides: { faults: ['fullDisks', 'kills'] },
  },
  {
    name: 'full-disk-acknowledges',
    file: 'packages/kontiki/src/storage/segmented-log.ts',
    replace: retriedWrite,
    by: `        if (failure.code !== 'FULL') this.#fail(failure, done)
        else this.#finishSave(done)`,
    bug: 'a write that found no space is acknowledged',
    overrides: { faults: ['fullDisks', 'powerFailures', 'kills'] },
  },
  {
    name: 'full-disk-forgets-the-frame',
    file: 'packages/kontiki/src/storage/segmented-log.ts',
    replace: retriedWrite,
    by: `        segment.position += 512\n${retriedWrite}`,
    bug: 'a repeated write is placed after the remains of the first attempt',
    overrides: { faults: ['fullDisks', 'powerFailures', 'kills'] },
  },
  {
    name: 'full-disk-is-not-looked-at',
    file: 'packages/kontiki/src/replica/disk-watch.ts',
    replace: '    this.#space.recheck()\n',
    by: '',
    bug: 'a server whose disk was full accepts no commands until its restart (liveness)',
    overrides: { faults: ['fullDisks'] },
  },
  {
    name: 'full-disk-keeps-its-reserve',
    file: 'packages/kontiki/src/storage/disk-full.ts',
    replace:
      '    this.#blockedSave = waiting\n' +
      '    this.#parts.reserve.giveUp(() => this.#retryBlockedSave())',
    by: '    this.#blockedSave = waiting',
    bug: 'the reserve is never used: terms and votes wait for space',
    tests: ['packages/kontiki/test/storage/full-disk.test.ts'],
  },
  {
    name: 'full-disk-has-space-too-soon',
    file: 'packages/kontiki/src/storage/disk-full.ts',
    replace: '        this.#parts.reserve.make((isWhole) => this.#onSpaceChecked(isWhole))',
    by: '        this.#onSpaceChecked(true)',
    bug: 'commands are accepted before the reserve exists again',
    tests: ['packages/kontiki/test/storage/full-disk.test.ts'],
  },
  {
    name: 'early-answer-for-unsaved-entries',
    file: 'packages/kontiki/src/raft/disk.ts',
    replace: 'index <= raft.durableIndex && ',
    by: '',
    bug: 'a follower that shows that it is alive acknowledges entries that it is still saving',
  },
  {
    name: 'early-answer-in-an-unsaved-term',
    file: 'packages/kontiki/src/raft/disk.ts',
    replace: ' || isSavingTerm(raft)) return false',
    by: ') return false',
    bug: 'a follower answers a leader whose term it may forget in a crash (§3.8)',
  },
  {
    name: 'slow-disk-yields-to-any',
    file: 'packages/kontiki/src/raft/leadership.ts',
    replace: ' && hasFasterDisk(raft, peer)',
    by: '',
    bug: 'servers with equally slow disks pass the leadership around',
    tests: ['packages/kontiki/test/raft/slow-disks.test.ts'],
  },
  {
    name: 'late-votes-dropped',
    file: 'packages/kontiki/src/raft/role.ts',
    replace: 'raft.options.tolerateSlowDisks ? candidacyOf(raft) : null',
    by: 'null',
    bug: 'no election ends if the voters save more slowly than the candidate waits',
    tests: ['packages/kontiki/test/raft/slow-disks.test.ts'],
  },
]
