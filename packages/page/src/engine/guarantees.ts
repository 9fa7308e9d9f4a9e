/**
 * Checks the guarantees of Figure 3.2 on the displayed state after each event, so that the page can
 * highlight the servers and entries that break one. The simulator's checkers are stricter: they end
 * a run before any harm is visible, for example when a server forgets its vote.
 */
import {
  type Breach,
  type EntryView,
  isMajority,
  type Moment,
  nameOf,
  namesOf,
  type ServerView,
} from './recording.ts'

/** After this many elections in a row without a winner, the votes count as permanently split. */
const splitVotesMax = 8

type Servers = Moment['servers']

interface Commit {
  readonly entry: EntryView
  /** The server that committed the entry, and its term at that time. */
  readonly by: string
  readonly inTerm: number
}

export class Guarantees {
  /** The leader of each term. */
  readonly #leaders = new Map<number, string>()
  /** The first committed entry at each index. */
  readonly #committed = new Map<number, Commit>()

  /** Returns the first guarantee that does not hold any more, or null. */
  check(before: Servers, after: Servers): Breach | null {
    for (const [i, server] of after.entries()) {
      const old = before[i]
      if (old === server || server.status === 'stopped') continue
      const breach =
        this.#checkLeader(old, server) ??
        checkLogMatching(server, after) ??
        this.#checkApplied(old, server)
      if (breach !== null) return breach
    }
    return null
  }

  #checkLeader(old: ServerView | undefined, server: ServerView): Breach | null {
    const { id, role, currentTerm: term } = server
    if (role !== 'leader') return null
    const other = this.#leaders.get(term)
    if (other !== undefined && other !== id) {
      const text = `${nameOf(other)} and ${nameOf(id)} have both won term ${term}.`
      return { guarantee: 'Election Safety', text, servers: [other, id], index: null }
    }
    if (old?.role === 'leader' && old.currentTerm === term) return checkAppendOnly(old, server)
    this.#leaders.set(term, id)
    for (const [index, { entry, by, inTerm }] of this.#committed) {
      // Late votes can elect the leader of an earlier term, which need not have the entry.
      if (term < inTerm) continue
      if (index <= server.baseIndex || isSameEntry(entryAt(server, index), entry)) continue
      const text =
        `${nameOf(id)} leads term ${term}, but lacks entry ${index} of term ${entry.term}, ` +
        `which ${nameOf(by)} has committed.`
      return { guarantee: 'Leader Completeness', text, servers: [id, by], index }
    }
    return null
  }

  /** Checks State Machine Safety for a server's newly applied entries, and records them. */
  #checkApplied(old: ServerView | undefined, server: ServerView): Breach | null {
    const { id, lastApplied, baseIndex, currentTerm } = server
    const from = old === undefined ? 0 : Math.min(old.lastApplied, lastApplied)
    for (let index = Math.max(from, baseIndex) + 1; index <= lastApplied; index++) {
      const entry = entryAt(server, index)
      const known = this.#committed.get(index)
      if (entry === undefined) continue
      if (known === undefined) this.#committed.set(index, { entry, by: id, inTerm: currentTerm })
      else if (!isSameEntry(entry, known.entry)) {
        const text = `${namesOf([known.by, id])} have applied different entries at index ${index}.`
        return { guarantee: 'State Machine Safety', text, servers: [known.by, id], index }
      }
    }
    return null
  }
}

/** Detects endless split votes, which random election timeouts should prevent. */
export class SplitVotes {
  /** The latest terms in a row in which all running servers were candidates. */
  #terms: number[] = []

  /** `isDisturbed`: the user or the network interferes, which can also prevent a winner. */
  check(servers: Servers, isDisturbed: boolean): Breach | null {
    const running = servers.filter(({ status }) => status === 'running')
    if (isDisturbed || !isMajority(running.length, servers.length)) {
      this.#terms = []
      return null
    }
    const term = running[0]?.currentTerm ?? 0
    const isSplit = running.every((one) => one.role === 'candidate' && one.currentTerm === term)
    if (!isSplit || this.#terms.at(-1) === term) return null
    this.#terms = this.#terms.at(-1) === term - 1 ? [...this.#terms, term] : [term]
    if (this.#terms.length < splitVotesMax) return null
    const ids = running.map(({ id }) => id)
    const text =
      `${splitVotesMax} elections in a row had no winner. ` +
      `${namesOf(ids)} stood in all of them, and each voted for itself.`
    return { guarantee: 'Progress', text, servers: ids, index: null }
  }
}

function checkAppendOnly(old: ServerView, server: ServerView): Breach | null {
  if (old.log === server.log) return null
  const lost = old.log.find(
    (entry) => entry.index > server.baseIndex && !isSameEntry(entryAt(server, entry.index), entry),
  )
  if (lost === undefined) return null
  const text = `${nameOf(server.id)} leads, and has changed entry ${lost.index} of its own log.`
  return { guarantee: 'Leader Append-Only', text, servers: [server.id], index: lost.index }
}

/** If two logs have an entry with the same index and term, all entries before it are equal, too. */
function checkLogMatching(server: ServerView, servers: Servers): Breach | null {
  for (const other of servers) {
    if (other === server) continue
    const from = Math.max(server.baseIndex, other.baseIndex)
    let index = Math.min(server.baseIndex + server.log.length, other.baseIndex + other.log.length)
    while (index > from && entryAt(server, index)?.term !== entryAt(other, index)?.term) index -= 1
    for (; index > from; index--) {
      if (isSameEntry(entryAt(server, index), entryAt(other, index))) continue
      const text =
        `${nameOf(server.id)} and ${nameOf(other.id)} agree on a later entry, but not on ` +
        `entry ${index}.`
      return { guarantee: 'Log Matching', text, servers: [server.id, other.id], index }
    }
  }
  return null
}

function entryAt({ log, baseIndex }: ServerView, index: number): EntryView | undefined {
  return log[index - 1 - baseIndex]
}

function isSameEntry(a: EntryView | undefined, b: EntryView | undefined): boolean {
  return a?.term === b?.term && a?.text === b?.text
}
