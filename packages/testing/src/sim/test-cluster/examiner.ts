/**
 * Checks a server's state machine while it applies commands: its results and snapshots must equal
 * those of the other servers, a state machine restored from its snapshot must have the same state,
 * and a snapshot must not change when commands are applied before it is read. Real servers rarely
 * reach these situations in a test.
 */
import {
  bytesEqual,
  concatBytes,
  latin1Decode,
  noBytes,
  utf8Decode,
  utf8Encode,
} from 'kontiki/internal/base/bytes.js'
import { finish } from 'kontiki/internal/base/steps.js'
import type { Entry, LogIndex, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import {
  Applier,
  DiskRunner,
  type Outcome,
  type Runner,
  SessionMachine,
} from 'kontiki/internal/consensus/state-machine/index.js'

interface ExaminerOptions {
  readonly id: ServerId
  readonly machine: Runner
  /** The name of an additional state machine. */
  readonly name?: string
  readonly agreement: ReplicaComparison
  /** Creates a new state machine of the same kind. */
  readonly createMachine: () => Runner
  /** An unused state machine into which the whole log is replayed for comparison; or null. */
  readonly replayMachine: Runner | null
  /** Number of entries between two checks of the snapshot; Infinity disables them. */
  readonly snapshotEveryEntries: number
  readonly problem: (problem: string) => void
}

/** A snapshot whose remaining chunks are read at the next check, after more commands. */
interface UnreadSnapshot {
  readonly index: LogIndex
  readonly expected: Uint8Array
  readonly taken: Uint8Array[]
  readonly rest: Iterator<Uint8Array>
}

export class Examiner {
  readonly #options: ExaminerOptions
  readonly #additionalExaminers: readonly Examiner[]
  #unreadSnapshot: UnreadSnapshot | null = null
  #snapshotCheckCount = 0
  #replayApplier: Applier | null = null

  constructor(parts: ExaminerOptions) {
    this.#options = parts
    this.#additionalExaminers = [...parts.machine.additionalMachines()].map(([name, machine]) => {
      // Another version of the program may lack this state machine, but only before activation.
      const createMachine = () => parts.createMachine().additionalMachines().get(name) as Runner
      return new Examiner({ ...parts, machine, name, createMachine, replayMachine: null })
    })
    const { replayMachine } = parts
    if (replayMachine?.features === undefined || replayMachine.diskRunners().size > 0) return
    this.#replayApplier = new Applier(new SessionMachine(replayMachine))
    replayMachine.features.onSnapshotWanted = () => {
      this.#replayApplier = null
    }
  }

  /** Checks the result of an entry. Called after each entry, before the next one is applied. */
  applied(entry: Entry, outcome: Outcome): void {
    const { index } = entry
    const { id, agreement, snapshotEveryEntries } = this.#options
    agreement.entries.set(index, entry)
    agreement.result(id, index, outcome)
    if (index % snapshotEveryEntries === 0) this.look(index)
  }

  /** Handles a restore: drops a partly read snapshot, and compares the state with a log replay. */
  restored(index: LogIndex): void {
    this.#unreadSnapshot = null
    for (const one of this.#additionalExaminers) one.restored(index)
    this.#compareWithReplay(index)
  }

  /** Compares a restored state with a replay, to find a `restore` bug that all servers share. */
  #compareWithReplay(index: LogIndex): void {
    const { id, machine, replayMachine, agreement, problem } = this.#options
    while (this.#replayApplier !== null && this.#replayApplier.lastApplied < index) {
      const entry = agreement.entries.get(this.#replayApplier.lastApplied + 1)
      if (entry === undefined) return
      this.#replayApplier.apply(entry)
    }
    if (replayMachine === null || this.#replayApplier?.lastApplied !== index) return
    const both = new ReplicaComparison(problem)
    const report = (by: string, runner: Runner): void => {
      const additional = runner.additionalMachines()
      for (const [name, one] of additional.size > 0 ? additional : [[undefined, runner] as const]) {
        if (one.features?.active == null) continue
        const whole = comparableBytes(Array.from(one.snapshot(), (chunk) => chunk.slice()))
        both.snapshot(by, index, whole, one.compared?.digestState?.(true)?.digest, name)
      }
    }
    report('a replay of the log', replayMachine)
    report(`${id} after its restore`, machine)
  }

  /** Checks the snapshot of a state machine that has applied the entries through `index`. */
  look(index: LogIndex): void {
    this.#finishReadingSnapshot()
    const { id, machine, agreement, name } = this.#options
    // Skip on-disk state machines: equal states can have different files. Checksums compare them.
    if (machine instanceof DiskRunner) return
    // Before the first activation, each program has its own initial state.
    if (machine.compared?.features?.active === null) return
    for (const one of this.#additionalExaminers) one.look(index)
    const chunks = [...machine.snapshot()].map((chunk) => chunk.slice())
    const whole = comparableBytes(chunks)
    agreement.snapshot(id, index, whole, machine.compared?.digestState?.(true)?.digest, name)
    this.#checkRestore(index, chunks, whole)
    const rest = machine.snapshot()[Symbol.iterator]()
    const taken: Uint8Array[] = []
    // Every second check reads one chunk now, and the rest after more commands are applied.
    this.#snapshotCheckCount += 1
    if (this.#snapshotCheckCount % 2 === 0) takeNextChunk(rest, taken)
    this.#unreadSnapshot = { index, expected: whole, taken, rest }
  }

  #checkRestore(index: LogIndex, chunks: readonly Uint8Array[], whole: Uint8Array): void {
    const { id, createMachine, problem } = this.#options
    let again: Uint8Array
    try {
      const machine = createMachine()
      finish(machine.restoreInSteps(chunks))
      again = comparableBytes([...machine.snapshot()])
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error)
      problem(`the snapshot of ${id} after index ${index} cannot be restored: ${reason}`)
      return
    }
    if (bytesEqual(whole, again)) return
    const [one, other] = differenceOf(whole, again)
    problem(
      `a state machine differs after it is restored: the snapshot of ${id} at index ${index} is ` +
        `${one}, but a machine restored from it has the snapshot ${other}`,
    )
  }

  /** Reads the rest of the snapshot taken at the last check, and compares it. */
  #finishReadingSnapshot(): void {
    if (this.#unreadSnapshot === null) return
    const { index, expected, taken, rest } = this.#unreadSnapshot
    this.#unreadSnapshot = null
    while (takeNextChunk(rest, taken));
    const read = comparableBytes(taken)
    if (bytesEqual(expected, read)) return
    const [one, other] = differenceOf(expected, read)
    this.#options.problem(
      `a snapshot changed while it was read: that of ${this.#options.id} at index ${index} was ` +
        `${one}, but ${other} after later commands were applied`,
    )
  }
}

/**
 * Joins the chunks of a snapshot. If the snapshot is a SQLite file, clears the counters in the
 * file's header (https://sqlite.org/fileformat.html), which differ between equal databases.
 */
function comparableBytes(chunks: readonly Uint8Array[]): Uint8Array {
  const whole = concatBytes(chunks)
  const start = latin1Decode(whole.subarray(0, 4096)).indexOf('SQLite format 3\0')
  if (start === -1) return whole
  const copy = Uint8Array.from(whole)
  for (const at of [24, 40, 92, 96]) copy.fill(0, start + at, start + at + 4)
  return copy
}

function takeNextChunk(from: Iterator<Uint8Array>, taken: Uint8Array[]): boolean {
  const next = from.next()
  if (next.done !== true) taken.push(next.value.slice())
  return next.done !== true
}

/**
 * The first result or snapshot that a server reported for an index, which all other servers must
 * match. All values are kept, because a restarted server reports them again.
 */
interface ReportedValue {
  readonly by: ServerId
  readonly what: Uint8Array
  readonly digest?: number | undefined
}

export class ReplicaComparison {
  readonly entries: Map<LogIndex, Entry> = new Map()
  readonly #results = new Map<LogIndex, ReportedValue>()
  readonly #snapshots = new Map<string, ReportedValue>()
  readonly #onDisagreement: (problem: string) => void

  constructor(disagree: (problem: string) => void) {
    this.#onDisagreement = disagree
  }

  result(by: ServerId, index: LogIndex, outcome: Outcome): void {
    const what = outcomeBytes(outcome)
    const said = this.#results.get(index)
    if (said === undefined) this.#results.set(index, { by, what })
    else this.#compare(`answered the command at index ${index} with`, said, { by, what })
  }

  /**
   * Compares `what`, a server's snapshot at `index`, with the first snapshot reported there.
   * Snapshots with the same `digest` count as equal even if their bytes differ, because a restored
   * state can encode differently: objects that were shared have become copies.
   */
  snapshot(by: ServerId, index: LogIndex, what: Uint8Array, digest?: number, name?: string): void {
    const subject = `at index ${index} the snapshot${name === undefined ? '' : ` of ${name}`}`
    const said = this.#snapshots.get(subject)
    if (said === undefined) this.#snapshots.set(subject, { by, what, digest })
    else if (digest === undefined || digest !== said.digest) {
      this.#compare(`has ${subject}`, said, { by, what })
    }
  }

  #compare(doing: string, first: ReportedValue, second: ReportedValue): void {
    if (bytesEqual(first.what, second.what)) return
    const [one, other] = differenceOf(first.what, second.what)
    const again = first.by === second.by
    const which = again ? `the state machine of ${first.by} is` : 'the state machines are'
    const who = again ? `${first.by} the second time` : second.by
    this.#onDisagreement(
      `${which} not deterministic: ${first.by} ${doing} ${one}, and ${who} ${other}`,
    )
  }
}

/** Returns an outcome's bytes for comparison; empty unless the state machine produced it. */
function outcomeBytes(outcome: Outcome): Uint8Array {
  if (outcome.kind === 'applied') return outcome.response
  if (outcome.kind !== 'refused' && outcome.kind !== 'failed') return noBytes
  return utf8Encode(`${outcome.kind}: ${outcome.message}`)
}

// Differences between two byte strings, shown as text if both are text, and shortened.

/** How many characters of each value to show in all, and before the first difference. */
const shownCharsMax = 120
const shownCharsBefore = 40

function differenceOf(one: Uint8Array, other: Uint8Array): [string, string] {
  const isText = (bytes: Uint8Array): boolean => !/\p{Cc}/u.test(utf8Decode(bytes) ?? '\0')
  const show = isText(one) && isText(other) ? utf8Decode : readableHex
  const [first, second] = [show(one) ?? '', show(other) ?? '']
  let at = 0
  while (at < first.length && first[at] === second[at]) at += 1
  return [excerpt(first, at), excerpt(second, at)]
}

function excerpt(text: string, at: number): string {
  if (text === '') return 'nothing'
  const from = text.length <= shownCharsMax ? 0 : Math.max(0, at - shownCharsBefore)
  const shown = text.slice(from, from + shownCharsMax)
  return `${from > 0 ? '…' : ''}${shown}${from + shownCharsMax < text.length ? '…' : ''}`
}

/** Formats bytes as hexadecimal, but leaves longer runs of printable characters readable. */
function readableHex(bytes: Uint8Array): string {
  return latin1Decode(bytes).replace(/[ -~]{8,1000}|./gs, (part) =>
    part.length > 1 ? `"${part}"` : part.charCodeAt(0).toString(16).padStart(2, '0'),
  )
}
