/** Selects the listed mutants that the explorer is measured by: those of the core's safety. */

interface Mutant {
  readonly name: string
  readonly file?: string
  readonly edits?: readonly { readonly file: string }[]
}

/** Whether a mutant changes only the core, and is not known to cost only availability. */
export function breaksSafetyOfCore({ name, file = '', edits = [{ file }] }: Mutant): boolean {
  const isInCore = edits.every((edit) =>
    edit.file.startsWith('packages/kontiki/src/consensus/raft/'),
  )
  return isInCore && !livenessMutants.has(name)
}

/** The mutants of the core that cost availability, time or memory (model-labelled). */
const livenessMutants: ReadonlySet<string> = new Set([
  'election-timer-not-reset-on-grant',
  'identical-timeouts',
  'leader-stays-without-quorum',
  'index-of-32-bits',
  'joint-left-by-its-own-leader-only',
  'removed-leader-leaves-at-once',
  'learner-stands-for-election',
  'dropped-learner-in-a-joint-configuration',
  'pre-vote-moves-terms',
  'pre-vote-beside-a-leader',
  'pre-vote-refused-without-a-term',
  'pre-vote-for-a-shorter-log',
  'contact-by-sending',
  'contact-with-learners',
  'transfer-refused-by-voters',
  'transfer-before-the-log-is-there',
  'transfer-is-said-once',
  'transfer-never-given-up',
  'transfer-to-a-lagging-voter',
  'failed-transfer-repeated-at-once',
  'proposals-during-a-transfer',
  'transfer-to-anybody',
  'vote-for-who-has-not-caught-up',
  'quorum-given-away',
  'removed-leader-stays',
  'departed-are-not-told',
  'pre-vote-of-an-earlier-round-counted',
  'lost-quorum-not-noticed',
  'successor-asks-first',
  'transfer-to-a-learner',
  'closed-connection-deposes',
  'closed-connection-remembered',
  'closed-connection-splits-votes',
  'timeout-never-shrinks',
  'lost-chunk-never-sent-again',
  'restarted-receiver-not-believed',
  'log-trimmed-while-a-snapshot-is-sent',
  'log-dropped-behind-an-installed-snapshot',
  'log-held-without-a-limit',
  'slow-restore-taken-for-down',
  'stored-and-not-held-believed',
  'log-without-a-window',
  'read-waits-for-an-unsaved-offer',
  'offer-beside-a-failed-voter',
  'hung-disk-keeps-leadership',
  'hung-disk-comes-back',
  'slow-disk-is-silent',
  'hung-disk-takes-over',
  'full-follower-refuses-foreign-leader',
  'full-leader-takes-commands',
  'full-majority-is-not-seen',
  'full-leader-stays',
  'full-disk-receives-leadership',
  'full-disk-stands-first',
  'full-follower-is-flooded',
  'slow-disk-yields-to-any',
  'late-votes-dropped',
  'promises-of-a-lost-log-count',
  'arriving-data-is-silence',
  'receipts-are-no-contact',
  'pings-wait-behind-entries',
  'large-probe-is-repeated',
  'stalled-leader-stays',
  'slow-command-moves-leadership',
  'log-stays-in-memory',
  'pages-stay-in-memory',
  'lost-entry-keeps-the-log',
  'log-not-held-for-a-lagging-follower',
  'log-held-for-a-dead-follower',
  'log-held-on-a-full-disk',
  'log-held-only-as-in-memory',
])
