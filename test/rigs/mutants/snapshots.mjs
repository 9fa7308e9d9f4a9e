// Mutants of snapshots (§5.1): their range, their contents, their durability, and the trimming of
// the log.

const plays = ['test/scenarios.test.ts']

/** @type {import('./list.mjs').Mutant[]} */
export const mutantsOfSnapshots = [
  {
    name: 'snapshot-taken-for-held',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  return lastIndex <= commitIndex || log.matches(lastIndex, lastTerm)',
    by: '  return lastIndex <= commitIndex || (lastTerm > 0 && lastIndex <= log.lastIndex)',
    bug: 'a log of sufficient length is assumed to match the snapshot (hashicorp/raft 697)',
  },
  {
    name: 'snapshot-installed-behind-commit',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  return lastIndex <= commitIndex || log.matches(lastIndex, lastTerm)',
    by: '  return commitIndex >= 0 && log.matches(lastIndex, lastTerm)',
    bug: 'a late snapshot removes entries that were committed since (NuRaft 407)',
  },
  {
    name: 'snapshot-acknowledged-before-save',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace:
      '  const { bytesStored } = stored\n' + '  sendAfterSave(raft, installSnapshotResponse(',
    by: '  const { bytesStored } = stored\n' + '  raft.outbox.send.push(installSnapshotResponse(',
    bug: 'an installed snapshot is acknowledged before it is durable',
  },
  {
    name: 'snapshot-acknowledged-by-first-chunk',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace:
      '  const matchIndex = logCovers(raft, snapshot) ? snapshot.lastIndex : 0\n' +
      '  if (matchIndex > 0)',
    by: '  const matchIndex = snapshot.lastIndex\n  if (logCovers(raft, snapshot))',
    bug: 'the first chunk of a snapshot is acknowledged as the whole snapshot',
  },
  {
    name: 'snapshot-not-saved',
    file: 'packages/kontiki/src/consensus/raft/outbox.ts',
    replace: '    snapshot: outbox.replacedBy,',
    by: '    snapshot: null,',
    bug: 'a snapshot replaces the log in memory but not on disk',
  },
  {
    name: 'snapshot-published-without-sync',
    file: 'packages/kontiki/src/consensus/storage/snapshot-writer.ts',
    replace:
      '    this.#file.sync((failure) => {\n      this.#owner.ended()\n      this.#finishCall(',
    by:
      '    this.#owner.soon(() => {\n      const failure = null as Error | null\n' +
      '      this.#owner.ended()\n      this.#finishCall(',
    bug: 'a snapshot gets its name before its content is durable (etcd 10219)',
  },
  {
    name: 'snapshot-later-than-its-label',
    file: 'packages/kontiki/src/consensus/replica/replica.ts',
    replace: '          return this.#machine.snapshot(this.#checks.digests?.origin ?? this.id)\n',
    by:
      '          const machine = this.#machine\n' +
      '          const origin = this.#checks.digests?.origin ?? this.id\n' +
      '          return (function* () {\n            yield* machine.snapshot(origin)\n' +
      '          })()\n',
    bug: 'a snapshot contains entries after its last index (etcd 13766)',
  },
  {
    name: 'snapshot-without-sessions',
    file: 'packages/kontiki/src/consensus/state-machine/session-machine.ts',
    replace: '    this.#sessions = sessions\n',
    by: '    this.#sessions = sessions.size > 0 ? new SessionTable() : sessions\n',
    bug: 'sessions are missing in a snapshot, so repeats are executed again (LogCabin 445f383)',
  },
  {
    name: 'snapshot-with-an-older-configuration',
    file: 'packages/kontiki/src/consensus/raft/snapshot.ts',
    replace: '    configuration: encodeConfiguration(configurations.asOf(lastApplied)),',
    by: '    configuration: encodeConfiguration(configurations.asOf(log.baseIndex)),',
    bug: 'a snapshot loses the configuration of the entries that it replaces (redisraft 44)',
    overrides: { foreign: 0 },
  },
  {
    name: 'older-snapshot-takes-the-place-of-a-later',
    file: 'packages/kontiki/src/consensus/storage/snapshot-files.ts',
    replace: '    const isLater = before === null || snapshot.lastIndex >= before.lastIndex\n',
    by: '    const isLater = before === null || snapshot.lastIndex !== before.lastIndex\n',
    bug: 'an older snapshot that is finished later replaces a newer one (etcd 18055)',
    tests: ['packages/kontiki/test/storage/snapshots.test.ts'],
  },
  {
    name: 'log-trimmed-too-far-on-disk',
    file: 'packages/kontiki/src/consensus/storage/segments.ts',
    replace: '    if (next.startIndex > this.#coveredIndex) return\n',
    by: '    if (next.startIndex > this.#coveredIndex + 3) return\n',
    bug: 'a segment is deleted although the snapshot does not cover its end (redisraft dfe4a3e)',
  },
  {
    name: 'cut-below-the-first-segment-refused',
    file: 'packages/kontiki/src/consensus/storage/recovery.ts',
    replace: '    if (from >= 1 && from <= state.baseIndex &&',
    by: '    if (from < 0 && from <= state.baseIndex &&',
    bug: 'a log that was truncated before its first segment cannot be read again (our own)',
  },
  {
    name: 'chunks-of-two-snapshots-mixed',
    file: 'packages/kontiki/src/consensus/raft/snapshot.ts',
    replace:
      '    a.lastIndex === b.lastIndex &&\n' +
      '    a.lastTerm === b.lastTerm &&\n' +
      '    a.size === b.size &&\n' +
      '    a.checksum === b.checksum\n',
    by: '    a.lastTerm === b.lastTerm\n',
    bug: 'chunks of a new leader are appended to those of its predecessor (redisraft dcc2fea)',
    tests: plays,
  },
  {
    name: 'chunk-out-of-place-stored',
    bug: 'a chunk is stored at a wrong offset, and the snapshot is used (LogCabin b883ea1)',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
        replace: '  if (offset !== receiving.bytesStored) {\n',
        by: '  if (offset < 0) {\n',
      },
      {
        file: 'packages/kontiki/src/consensus/replica/snapshot-chunks.ts',
        replace: '    if (writer.size !== offset || writer.checksumWith(data) !== checksum) {\n',
        by: '    if (checksum < 0) {\n',
      },
      {
        file: 'packages/kontiki/src/consensus/replica/snapshot-chunks.ts',
        replace: '    if (writer.checksum !== snapshot.checksum) {\n',
        by: '    if (writer.size !== snapshot.size) {\n',
      },
    ],
  },
  {
    name: 'lost-chunk-waits-for-past-load',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: 'retryTimeoutsMax * raft.configured.electionTimeoutMinMs',
    by: 'retryTimeoutsMax * raft.options.electionTimeoutMinMs',
    bug: 'after a load peak, a restarted follower waits up to a minute for its snapshot',
    tests: ['packages/testing/test/sim/catch-up.test.ts'],
  },
  {
    name: 'lost-chunk-never-sent-again',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '    resendFrom(install, install.offset)\n    setRetryInterval',
    by: '    setRetryInterval',
    bug: 'a follower waits forever for a lost chunk (NuRaft 657)',
    tests: plays,
  },
  {
    name: 'restarted-receiver-not-believed',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  resendFrom(install, bytesStored)\n',
    by: '  resendFrom(install, Math.max(install.offset, bytesStored))\n',
    bug: 'a restarted follower gets chunks from the middle forever (LogCabin 174)',
    tests: plays,
  },
  {
    name: 'tail-kept-behind-a-snapshot',
    file: 'packages/kontiki/src/consensus/raft/log.ts',
    replace:
      '    this.#entries = []\n    this.#baseIndex = baseIndex\n' +
      '    this.#baseTerm = baseTerm\n    this.#bytes',
    by:
      '    this.#entries = this.#entries.slice(baseIndex - this.#baseIndex)\n' +
      '    this.#baseIndex = baseIndex\n    this.#baseTerm = baseTerm\n    this.#bytes',
    bug: 'entries of a deposed leader stay after a snapshot that contradicts them (openraft 1892)',
    tests: plays,
  },
  {
    name: 'snapshot-replaces-a-log-that-agrees',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  return lastIndex <= commitIndex || log.matches(lastIndex, lastTerm)',
    by: '  return lastIndex <= commitIndex || (lastTerm < 0 && log.matches(lastIndex, lastTerm))',
    bug: 'acknowledged entries are removed by a snapshot that matches them (Figure 5.3)',
    tests: ['packages/kontiki/test/raft/receiving.test.ts'],
  },
  {
    name: 'installed-configuration-ignored',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  raft.configurations.installed(lastIndex, configurationOf(snapshot, newest))\n',
    by: '  raft.configurations.installed(lastIndex, newest)\n',
    bug: 'a server that joins by a snapshot does not get its configuration (openraft 1808)',
    overrides: { foreign: 0 },
  },
  {
    name: 'snapshot-of-half-a-joint-configuration',
    file: 'packages/kontiki/src/consensus/raft/snapshot.ts',
    replace: '    configuration: encodeConfiguration(configurations.asOf(lastApplied)),',
    by:
      '    configuration: encodeConfiguration({\n' +
      '      ...configurations.asOf(lastApplied),\n' +
      '      votersOld: null,\n' +
      '    }),',
    bug: 'a snapshot during a change lacks the old voters (etcd e515a67)',
    tests: plays,
  },
  {
    name: 'log-trimmed-beyond-the-snapshot',
    bug: 'entries are deleted that no snapshot covers (redisraft 5195c0c)',
    edits: [
      {
        file: 'packages/kontiki/src/consensus/raft/snapshot.ts',
        replace: '  raft.trimTo = lastTrimmableIndex(raft.log, taken.lastIndex, raft.options)\n',
        by: '  raft.trimTo = lastTrimmableIndex(raft.log, raft.lastApplied, raft.options)\n',
      },
      {
        file: 'packages/kontiki/src/consensus/raft/trimming.ts',
        replace: 'assert(index <= (raft.snapshot?.lastIndex ?? 0), ',
        by: 'assert(index >= 0, ',
      },
    ],
    tests: plays,
  },
  {
    name: 'log-trimmed-while-a-snapshot-is-sent',
    file: 'packages/kontiki/src/consensus/raft/trimming.ts',
    replace: '    if (needed !== null && needed >= raft',
    by: '    if (needed !== null && needed < 0 && needed >= raft',
    bug: 'a slow follower needs one snapshot after another (openraft 1828)',
    tests: plays,
  },
  {
    name: 'log-dropped-behind-an-installed-snapshot',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  peer.installedAt = raft.now\n',
    by: '',
    bug: 'a follower that has just restored a snapshot needs the next one at once (our own)',
    tests: ['packages/kontiki/test/raft/snapshots.test.ts'],
  },
  {
    name: 'log-held-without-a-limit',
    file: 'packages/kontiki/src/consensus/raft/trimming.ts',
    replace: 'return logBytesOf(log) <= options.heldBytesMax',
    by: 'return logBytesOf(log) >= 0',
    bug: 'the log of a leader grows for as long as a follower takes to restore a snapshot',
    tests: ['packages/kontiki/test/raft/snapshots.test.ts'],
  },
  {
    name: 'last-chunk-sent-once',
    file: 'packages/kontiki/src/consensus/replica/snapshot-chunks.ts',
    replace: '      if (install == null) this',
    by: '      if (install == null || install.nextOffset === install.snapshot.size) this',
    bug: 'a follower that restores slowly gets one snapshot after another (our own)',
    tests: plays,
  },
  {
    name: 'slow-restore-taken-for-down',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  if (isLate && !mayBeRestoring(raft, install)) {',
    by: '  if (isLate && install.heardAt >= 0) {',
    bug: 'a follower that restores for long never catches up while there are writes (our own)',
    tests: plays,
  },
  {
    name: 'chunk-answered-in-a-later-term',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: ' || request.term !== raft.currentTerm) return\n',
    by: ') return\n',
    bug: 'an answer to a former leader is used by the current one',
    tests: ['packages/kontiki/test/raft/receiving.test.ts'],
  },
  {
    name: 'stored-and-not-held-believed',
    file: 'packages/kontiki/src/consensus/raft/install-snapshot.ts',
    replace: '  return matchIndex === 0 ?',
    by: '  return matchIndex < 0 ?',
    bug: 'a peer can make the leader read beyond the end of a snapshot',
    tests: ['packages/kontiki/test/raft/snapshots.test.ts'],
  },
  {
    name: 'log-without-a-window',
    file: 'packages/kontiki/src/consensus/raft/snapshot.ts',
    replace: '  while (index >= log.tailIndex && lastIndex - index < trailingEntriesMax) {\n',
    by: '  while (index > log.baseIndex && trailingEntriesMax < 0) {\n',
    bug: 'a follower that lacks one entry gets the whole state',
    tests: plays,
  },
  {
    name: 'state-machine-left-behind',
    file: 'packages/kontiki/src/consensus/replica/snapshots.ts',
    replace: 'source.restore({ [Symbol.iterator]: () => chunks }, snapshot) ?? []',
    by: '[]',
    bug: 'a snapshot is installed in the log but not in the state machine (etcd 13766)',
  },
  {
    name: 'closing-snapshot-of-any-machine',
    file: 'packages/kontiki/src/consensus/replica/replica.ts',
    replace: 'this.#runner.hasStableSnapshots() && ',
    by: '',
    bug: 'a closing member writes a snapshot that the former program may not read',
    tests: ['packages/kontiki/test/api/closing-snapshot.slow.test.ts'],
  },
  {
    name: 'closing-snapshot-on-full-disk',
    file: 'packages/kontiki/src/consensus/replica/replica.ts',
    replace: ' && !this.state.diskIsFull',
    by: '',
    bug: 'a closing member writes a snapshot to a full disk',
    tests: ['packages/kontiki/test/api/closing-snapshot.slow.test.ts'],
  },
  {
    name: 'closing-snapshot-without-limit',
    file: 'packages/kontiki/src/cluster/host/closing.ts',
    replace: ' && parts.clock.now() < deadline',
    by: '',
    bug: 'a member with a hung disk waits for its snapshot for ever',
    tests: ['packages/kontiki/test/api/closing-snapshot.slow.test.ts'],
  },
  {
    name: 'digest-not-in-snapshot',
    file: 'packages/kontiki/src/consensus/state-machine/session-machine.ts',
    replace: '    this.#digest = header.digest\n',
    by: '',
    bug: 'a server that restores a snapshot has another digest than the others',
    overrides: { workload: 'sessions' },
  },
  {
    name: 'snapshot-block-at-wrong-offset',
    file: 'packages/kontiki/src/consensus/storage/snapshot-reader.ts',
    replace: 'copyWithin(block * ',
    by: 'copyWithin((first + block) * ',
    bug: 'a snapshot that needs several reads is restored with checksums in its content',
    overrides: { members: true },
  },
  {
    name: 'abandoned-snapshot-is-activated',
    file: 'packages/kontiki/src/api/open-replica/journal.ts',
    replace: 'if (isAbandoned()) return',
    by: '',
    bug: 'the state refers to a snapshot whose parts were not written',
    overrides: { replica: true },
  },
  {
    name: 'snapshot-before-its-entries',
    file: 'packages/kontiki/src/api/open-replica/journal-ports.ts',
    replace: 'if (!isAbandoned && durableIndex() < lastIndex) return',
    by: '',
    bug: 'a snapshot is stored before its entries',
    overrides: { replica: true },
  },
  {
    name: 'snapshot-within-a-batch',
    file: 'packages/kontiki/src/consensus/replica/replica.ts',
    replace: 'this.#application.isChanging || this.#isBehindCore ||',
    by: 'this.#application.isChanging ||',
    bug: "a snapshot has the index of a batch's last entry before that entry is applied",
    tests: ['packages/kontiki/test/replica/snapshots.test.ts'],
  },
]
