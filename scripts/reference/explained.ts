/**
 * The members and settings that another page explains in full. Their rows have only the first
 * sentence of the doc comment, the default, and a link to that page.
 */

/** By section and name. Add a name only if the page has every fact of its doc comment. */
const pages: Readonly<Record<string, string>> = {
  'kontiki.defineDiskMachine': 'guide/on-disk.md',
  'kontiki/console.serveConsole': 'guide/console.md#opening-the-console',
  'kontiki/drizzle.migrate': 'guide/orms.md#drizzle',
  'kontiki/replica.checkStorage': 'guide/raft.md#your-storage',
  'kontiki/replica.recoverReplica': 'guide/raft.md#backup-and-recovery',
  'Database.begin': 'guide/sqlite.md#transactions',
  'Database.transaction': 'guide/sqlite.md#transactions',
  'Election.run': 'guide/locks.md#elections',
  'HeldLock.fencingToken': 'guide/locks.md#when-a-lock-is-lost',
  'JobRun.signal': 'guide/queues.md#deploys',
  'Keyspace.increment': 'guide/keys.md#counters',
  'Keyspace.observe': 'guide/keys.md#watch-for-changes',
  'Keyspace.typed': 'guide/keys.md#types-and-codecs',
  'Keyspace.update': 'guide/keys.md#change-a-value',
  'Keyspace.watch': 'guide/keys.md#watch-for-changes',
  'Leadership.isHeld': 'guide/locks.md#when-a-lock-is-lost',
  'Queue.add': 'guide/queues.md#adding-jobs',
  'Queue.work': 'guide/queues.md',
  'StateMachine.concurrentSnapshot': 'reference/machines.md#your-own-snapshot',
  'Store.close': 'guide/locks.md#closing-the-store',
  'Store.every': 'guide/tasks.md',
  'Store.lease': 'guide/locks.md#leases',
  'Store.lock': 'guide/locks.md#locks',
  'Store.retry': 'guide/guarantees.md#when-a-call-fails',
  'openStore.bootstrap': 'operations/membership.md#creating-a-cluster',
  'openStore.join': 'operations/membership.md#creating-a-cluster',
  'openStore.thread': 'guide/processes.md#the-member-in-a-thread',
  'openReplica.voters': 'guide/raft.md',
  'openReplica.messageBytesMax': 'guide/raft.md#your-transport',
  'openDatabase.procedures': 'guide/sqlite.md#batches-and-procedures',
  'defineMachine.commands': 'guide/state-machines.md#commands-and-queries',
  'defineMachine.migrate': 'guide/changing-a-machine.md#migrations',
  'defineMachine.snapshot': 'guide/state-machines.md#values',
  'defineMachine.state': 'guide/changing-a-machine.md#new-fields',
  'openCluster.machineOn': 'guide/testing.md#test-a-deploy',
  'AdapterSettings.nativeValues': 'guide/orms.md#moving-from-better-sqlite3',
  'EverySettings.attempts': 'guide/tasks.md#a-job-that-must-finish',
  'EverySettings.timeLimit': 'guide/tasks.md#a-time-limit',
  'JobSettings.replace': 'guide/queues.md#replacing-and-debouncing',
  'QuerySettings.consistency': 'guide/guarantees.md#reads',
  'TransactionSettings.holdMs': 'reference/sqlite.md#transactions',
  'WorkSettings.backoff': 'guide/queues.md#failures',
  'snapshots.acceptChangedReplay': 'reference/machines.md#a-changed-replay',
}

/** For members without a doc comment of their own, by section and name. */
const uncommented: Readonly<Record<string, string>> = {
  'AdapterStore.typed': 'Returns the keyspace in which the adapter keeps its keys.',
  'Codec.encode': 'Converts a value to bytes.',
  'Codec.decode': 'Converts the bytes of `encode` back to a value.',
  'Login.user': "The user's name.",
  'Login.password': "The user's password.",
  'MachineCodecs.command': 'The codec for commands.',
  'MachineCodecs.query': 'The codec for queries.',
  'MachineCodecs.result': 'The codec for the results of commands.',
  'MachineCodecs.answer': 'The codec for the answers to queries.',
  'RecoveredLog.lastIndex': "The entry's index in the log.",
  'RecoveredLog.lastTerm': "The entry's term.",
  'Transaction.run': 'Runs a statement, and returns its result with the number of changed rows.',
  'Transaction.all': 'Runs a statement, and returns its rows.',
  'Transaction.get': 'Runs a statement, and returns its first row; undefined if there is none.',
}

/** Returns the text for the row of a member or setting. */
export function meaningOf(section: string, name: string, comment: string): string {
  if (comment === '') return uncommented[`${section}.${name}`] ?? ''
  const page = pages[`${section}.${name}`]
  if (page === undefined) return comment
  return `${shortened(comment)} [Details](../${page}).`
}

/** Returns the first sentence of a comment, and its default. */
export function shortened(comment: string): string {
  const sentences = comment.split(/(?<=\.) (?=[A-Z`])/)
  return sentences.filter((sentence, i) => i === 0 || sentence.startsWith('Default: ')).join(' ')
}
