/**
 * The types of a scenario's commands, and helpers that read words and log notations. parse.ts
 * parses the commands, and run.ts carries them out. See docs/internals/scenarios.md.
 */

import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { parseDuration } from 'kontiki/internal/base/quantities.js'
import {
  type Configuration,
  type Entry,
  entry,
  type LogIndex,
  type Message,
  type Milliseconds,
  type ReadConsistency,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { Problem } from './scenario.ts'

/** A selection of links between servers; null stands for any server. */
export interface Links {
  readonly from: ServerId | null
  readonly to: ServerId | null
  /** Includes the opposite direction. */
  readonly bothWays: boolean
}

/** A kind of message, or a group of kinds. */
export type MessageSort = Message['kind'] | 'request' | 'response' | 'message'

/** Selects messages in flight. */
export interface Selector {
  readonly links: Links
  readonly sort: MessageSort
  /**
   * Position among the matching messages, oldest first, from 1; `last` is the newest, null selects
   * all.
   */
  readonly place: number | 'last' | null
  /** The name of a single message. If it is set, the other fields are ignored. */
  readonly name: string | null
}

/** Whether a disk completes saves at once, holds them until a command, or fails them. */
export type DiskMode = 'saves' | 'holds' | 'fails'

/** What `show` can print. */
export type Sight = 'state' | 'log' | 'disk' | 'peers' | 'timers' | 'messages'

/** A condition that `expect` checks. `at` lists the servers; null means every running server. */
export type Expectation =
  | { readonly kind: 'leader'; readonly id: ServerId | null }
  | { readonly kind: 'role'; readonly role: ExpectedRole; readonly at: readonly ServerId[] }
  | {
      readonly kind: 'field'
      readonly field: ExpectedField
      readonly value: number | string
      readonly at: readonly ServerId[] | null
    }
  | {
      readonly kind: 'log'
      readonly isSaved: boolean
      readonly terms: readonly Term[]
      /** Entries up to this index have been dropped and are only in a snapshot. */
      readonly after: LogIndex
      readonly at: readonly ServerId[] | null
    }
  | { readonly kind: 'logsEqual'; readonly at: readonly ServerId[] | null }
  | {
      readonly kind: 'peer'
      readonly field: 'matchIndex' | 'nextIndex'
      readonly value: LogIndex
      readonly of: ServerId
      readonly at: ServerId
    }
  | {
      readonly kind: 'count'
      readonly bound: 'at most' | 'at least' | 'exactly'
      readonly number: number
      /** The delivered messages to count in this paragraph; null counts delivery rounds. */
      readonly of: Selector | null
    }
  /** The servers that could win an election now, if all running servers received their requests. */
  | { readonly kind: 'electable'; readonly ids: readonly ServerId[] }
  /** Expects a violation of this invariant, in a protocol that does not guarantee it. */
  | { readonly kind: 'breach'; readonly invariant: string }
  /** Expects these voters. `votersOld` is null unless the configuration is joint. */
  | {
      readonly kind: 'voters'
      readonly voters: readonly ServerId[]
      readonly votersOld: readonly ServerId[] | null
      readonly at: readonly ServerId[] | null
    }
  | {
      readonly kind: 'learners'
      readonly learners: readonly ServerId[]
      readonly at: readonly ServerId[] | null
    }
  | { readonly kind: 'quiet' }
  | { readonly kind: 'invariants' }

export type ExpectedRole = 'follower' | 'candidate' | 'down' | 'suspended'
export type ExpectedField =
  | 'term'
  | 'vote'
  | 'savedTerm'
  | 'savedVote'
  | 'commitIndex'
  | 'leaderId'
  | 'snapshot'
  | 'savedSnapshot'

/** A requested configuration: a change to the current one, or a complete one. */
export type RequestedChange =
  | { readonly kind: 'add' | 'promote' | 'remove'; readonly servers: readonly ServerId[] }
  | {
      readonly kind: 'whole'
      readonly voters: readonly ServerId[]
      readonly learners: readonly ServerId[]
    }

/** Commands that describe the cluster before its servers start. */
export type SetupCommand =
  | { readonly kind: 'servers'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'log'; readonly ids: readonly ServerId[]; readonly terms: readonly Term[] }
  | { readonly kind: 'term'; readonly ids: readonly ServerId[]; readonly term: Term }
  | { readonly kind: 'vote'; readonly ids: readonly ServerId[]; readonly candidateId: ServerId }
  | { readonly kind: 'foreign'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'joining'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'options'; readonly options: ReadonlyMap<string, number | boolean> }
  | { readonly kind: 'seed'; readonly seed: string }

export type Command =
  | SetupCommand
  | { readonly kind: 'leader'; readonly id: ServerId }
  // Time.
  | { readonly kind: 'timeout'; readonly id: ServerId }
  | { readonly kind: 'heartbeat'; readonly id: ServerId }
  | { readonly kind: 'quorumCheck'; readonly id: ServerId }
  | { readonly kind: 'run'; readonly duration: Milliseconds }
  | { readonly kind: 'wait'; readonly ids: readonly ServerId[]; readonly duration: Milliseconds }
  | {
      readonly kind: 'clock'
      readonly id: ServerId
      readonly time: Milliseconds
      /** Whether `time` is relative to now; otherwise it is relative to the clock's start. */
      readonly isRelative: boolean
    }
  | { readonly kind: 'wake'; readonly id: ServerId }
  // Clients.
  | { readonly kind: 'propose'; readonly id: ServerId; readonly commands: readonly string[] }
  | {
      readonly kind: 'read'
      readonly id: ServerId
      readonly names: readonly string[]
      readonly consistency: ReadConsistency
    }
  | {
      readonly kind: 'change'
      readonly at: ServerId
      readonly wanted: RequestedChange
      readonly force: boolean
    }
  | { readonly kind: 'transfer'; readonly at: ServerId; readonly to: ServerId | null }
  // The network.
  | { readonly kind: 'deliver'; readonly which: Selector; readonly rounds: number }
  | { readonly kind: 'drop'; readonly which: Selector }
  | { readonly kind: 'repeat'; readonly which: Selector; readonly name: string | null }
  | { readonly kind: 'holdMessages'; readonly which: Selector; readonly name: string | null }
  | { readonly kind: 'holdLinks'; readonly links: Links }
  | { readonly kind: 'release'; readonly which: Selector }
  | { readonly kind: 'cut'; readonly links: Links }
  | { readonly kind: 'heal'; readonly links: Links }
  | { readonly kind: 'partition'; readonly groups: readonly (readonly ServerId[])[] }
  | { readonly kind: 'forge'; readonly message: Message }
  // Servers and disks.
  | { readonly kind: 'crash'; readonly id: ServerId; readonly keeping: number }
  | { readonly kind: 'restart'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'wipe'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'disconnect'; readonly from: ServerId; readonly ids: readonly ServerId[] }
  | { readonly kind: 'suspend'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'resume'; readonly ids: readonly ServerId[] }
  | { readonly kind: 'disk'; readonly ids: readonly ServerId[]; readonly mode: DiskMode }
  /** `roomBytes` is the space left for the log; null means that the disk is not full. */
  | {
      readonly kind: 'diskSpace'
      readonly ids: readonly ServerId[]
      readonly roomBytes: number | null
    }
  | { readonly kind: 'save'; readonly id: ServerId }
  | { readonly kind: 'snapshot'; readonly ids: readonly ServerId[] }
  // Output and checks.
  | { readonly kind: 'show'; readonly sight: Sight; readonly ids: readonly ServerId[] }
  | { readonly kind: 'expect'; readonly expectation: Expectation }

/** Selects every link. */
export const anyLink: Links = { from: null, to: null, bothWays: false }

/** Selects every message in flight. */
export const anyMessage: Selector = { links: anyLink, sort: 'message', place: null, name: null }

/** The number of rounds of a delivery that ends only when no message is in flight. */
export const untilQuiet: number = Number.POSITIVE_INFINITY

/** Whether a message from `from` to `to` goes over one of these links. */
export function isOn(links: Links, from: ServerId, to: ServerId): boolean {
  const along = (links.from ?? from) === from && (links.to ?? to) === to
  return along || (links.bothWays && links.from === to && links.to === from)
}

/** Whether the selector matches all messages. Then it is no error if none is in flight. */
export function selectsAll({ links, sort, place, name }: Selector): boolean {
  const isAnyLink = links.from === null && links.to === null
  return isAnyLink && sort === 'message' && place === null && name === null
}

/** Whether a message is of this sort. */
export function isOfSort(sort: MessageSort, kind: Message['kind']): boolean {
  switch (sort) {
    case 'message':
      return true
    case 'request':
      return kind.endsWith('Request')
    case 'response':
      return kind.endsWith('Response')
    default:
      return kind === sort
  }
}

// The words of a command, read from left to right. This part handles quotes, punctuation that forms
// a word of its own, and server names. parse.ts gives the words their meaning.

interface Word {
  readonly text: string
  readonly isQuoted: boolean
}

/** `1→2` and `1->2` are one link; `1↔2` and `1<->2` are both directions. */
const linkPattern = /^(.+?)(→|↔|<->|->)(.+)$/

export class Words {
  readonly #words: readonly Word[]
  readonly #servers: ReadonlySet<ServerId>
  #nextIndex = 0

  constructor(text: string, servers: ReadonlySet<ServerId>) {
    this.#words = splitIntoWords(text)
    this.#servers = servers
  }

  get isAtEnd(): boolean {
    return this.#nextIndex === this.#words.length
  }

  /** The next word; empty if it is quoted, or if there is none. */
  get #nextUnquoted(): string {
    const word = this.#words[this.#nextIndex]
    return word === undefined || word.isQuoted ? '' : word.text
  }

  /** Consumes the next word. If there is none, throws an error that says `what` is missing. */
  word(what: string): string {
    const word = this.#words[this.#nextIndex]
    if (word === undefined) throw new Problem('SYNTAX', `${what} is missing`)
    this.#nextIndex += 1
    return word.text
  }

  /** Consumes the next word if it equals `text`, and returns whether it did. */
  take(text: string): boolean {
    if (!this.isAt(text)) return false
    this.#nextIndex += 1
    return true
  }

  /** Whether the next word equals `text`. */
  isAt(text: string): boolean {
    return this.#nextUnquoted === text
  }

  /** Takes the next word if it matches; returns what the pattern's group captured. */
  takeMatch(pattern: RegExp): string | null {
    const caught = pattern.exec(this.#nextUnquoted)
    if (caught === null) return null
    this.#nextIndex += 1
    return caught[1] ?? caught[0]
  }

  require(text: string): void {
    if (!this.take(text)) throw this.#unexpectedWordError(`"${text}"`)
  }

  quoted(what: string): string {
    if (!this.isAtQuoted) throw this.#unexpectedWordError(what)
    return this.word(what)
  }

  get isAtQuoted(): boolean {
    return this.#words[this.#nextIndex]?.isQuoted === true
  }

  /** Throws if there are more words. */
  end(): void {
    if (!this.isAtEnd) throw this.#unexpectedWordError('the end of the command')
  }

  integer(what: string): number {
    const text = this.word(what)
    const value = Number(text)
    if (!/^\d+$/.test(text) || !Number.isSafeInteger(value)) {
      throw new Problem('SYNTAX', `${what} must be a whole number, not "${text}"`)
    }
    return value
  }

  get isAtInteger(): boolean {
    return /^\d+$/.test(this.#nextUnquoted)
  }

  milliseconds(what: string): number {
    const text = this.word(what)
    // A number without a unit is an error.
    const ms = parseDuration(text, Number.NaN)
    if (ms !== null) return ms
    throw new Problem('SYNTAX', `${what} must be written as 40ms, not "${text}"`)
  }

  get isAtServer(): boolean {
    return this.#servers.has(this.#nextUnquoted) || this.#nextUnquoted === 'all'
  }

  server(): ServerId {
    const text = this.word('a server')
    if (!this.#servers.has(text)) throw this.#unknownServerError(text)
    return text
  }

  /** Takes one or more servers; `all` selects every server. */
  servers(): readonly ServerId[] {
    if (this.take('all')) return [...this.#servers]
    const ids = [this.server()]
    while (this.isAtServer) ids.push(this.server())
    return ids
  }

  /** Takes the servers that follow, or selects all if the command ends here. */
  serversOrAll(): readonly ServerId[] {
    return this.isAtEnd ? [...this.#servers] : this.servers()
  }

  get isAtLink(): boolean {
    return linkPattern.test(this.#nextUnquoted)
  }

  link(): Links & Pick<Message, 'from' | 'to'> {
    const text = this.word('a link such as 1→2')
    const [, from, sign, to] = linkPattern.exec(text) ?? []
    if (from === undefined || to === undefined) {
      throw new Problem('SYNTAX', `a link is written as 1→2, not "${text}"`)
    }
    for (const id of [from, to]) if (!this.#servers.has(id)) throw this.#unknownServerError(id)
    if (from === to) throw new Problem('SYNTAX', `a server cannot send to itself: ${text}`)
    return { from, to, bothWays: sign === '↔' || sign === '<->' }
  }

  #unknownServerError(id: string): Problem {
    const known = [...this.#servers].join(', ')
    const hint = known === '' ? 'list the servers first' : `the servers are ${known}`
    return new Problem('SYNTAX', `there is no server ${id}: ${hint}`)
  }

  #unexpectedWordError(wanted: string): Problem {
    const word = this.#words[this.#nextIndex]
    const found = word === undefined ? 'the command ends' : `there is "${word.text}"`
    return new Problem('SYNTAX', `${wanted} is expected, but ${found}`)
  }
}

function splitIntoWords(text: string): Word[] {
  const words: Word[] = []
  const pattern = /\s+|"((?:[^"\\]|\\.)*)"|([,=|+])|([^\s",=|+]+)|(.)/gu
  for (const [, quoted, sign, plain, stray] of text.matchAll(pattern)) {
    if (stray !== undefined) throw new Problem('SYNTAX', 'a quotation mark is missing')
    if (quoted !== undefined) words.push({ text: unescaped(quoted), isQuoted: true })
    const bare = sign ?? plain
    if (bare !== undefined) words.push({ text: bare, isQuoted: false })
  }
  return words
}

/** Turns `\"` into `"` and `\\` into `\` in the content of a quoted string. */
function unescaped(quoted: string): string {
  return quoted.replace(/\\(.)/gu, '$1')
}

// Logs are written as the terms of their entries, as in figures: `1,1,1,4,4`. Long ones are
// abbreviated: `2x400` is 400 entries of term 2, `2..51` has one entry for each of these terms.

/** Largest log that a scenario may describe. */
const entriesMax = 100_000

/** The minimum length of a sequence of terms that the output abbreviates. */
const abbreviatedRunMin = 6

/** Reads terms separated by commas; `empty` stands for none. */
export function parseTerms(words: Words): readonly Term[] {
  if (words.take('empty')) return []
  const terms: Term[] = []
  do {
    terms.push(...parseTermRun(words.word('the term of an entry')))
    if (terms.length > entriesMax) {
      throw new Problem('SYNTAX', `a log in a scenario has at most ${entriesMax} entries`)
    }
  } while (words.take(','))
  for (const [i, term] of terms.entries()) {
    const before = terms[i - 1] ?? 1
    if (term < before) {
      throw new Problem('SYNTAX', `terms in a log start at 1 and never decrease: ${before},${term}`)
    }
  }
  return terms
}

function parseTermRun(text: string): Term[] {
  const [, first, sign, second] = /^(\d+)(?:(x|\.\.)(\d+))?$/.exec(text) ?? []
  if (first === undefined) throw new Problem('SYNTAX', `"${text}" is not a term`)
  const term = Number(first)
  const number = Number(second)
  if (sign === undefined) return [term]
  const length = sign === 'x' ? number : number - term + 1
  if (!(length >= 1 && length <= entriesMax)) {
    throw new Problem('SYNTAX', `"${text}" must have between 1 and ${entriesMax} entries`)
  }
  return Array.from({ length }, (_, i) => (sign === 'x' ? term : term + i))
}

/** Formats terms in the notation that {@link parseTerms} reads. */
export function formatTerms(terms: readonly Term[]): string {
  if (terms.length === 0) return 'empty'
  const parts: string[] = []
  for (let i = 0; i < terms.length; ) {
    const term = terms[i] as Term
    const same = runLength(terms, i, 0)
    const rising = runLength(terms, i, 1)
    if (same >= abbreviatedRunMin) parts.push(`${term}x${same}`)
    else if (rising >= abbreviatedRunMin) parts.push(`${term}..${term + rising - 1}`)
    else parts.push(String(term))
    i += Math.max(same >= abbreviatedRunMin ? same : 1, rising >= abbreviatedRunMin ? rising : 1)
  }
  return parts.join(',')
}

/**
 * Length of the run that begins at `start`, in which each term is `step` above the previous one.
 */
function runLength(terms: readonly Term[], start: number, step: number): number {
  let length = 1
  while (terms[start + length] === (terms[start] as Term) + step * length) length += 1
  return length
}

/**
 * Creates an entry for which the scenario specifies only a term. Its command contains index and
 * term, so that entries of different terms have different commands.
 */
export function placeholderEntry(index: LogIndex, term: Term): Entry {
  return entry(index, term, 'command', utf8Encode(`${index}@${term}`))
}

/** Converts a requested change into the complete new configuration. */
export function membershipOf(
  wanted: RequestedChange,
  { voters, learners }: Configuration,
): Pick<Configuration, 'voters' | 'learners'> {
  if (wanted.kind === 'whole') return wanted
  const { kind, servers } = wanted
  const isOther = (id: ServerId): boolean => !servers.includes(id)
  if (kind === 'add') return { voters, learners: [...learners, ...servers] }
  if (kind === 'promote') {
    return { voters: [...voters, ...servers], learners: learners.filter(isOther) }
  }
  return { voters: voters.filter(isOther), learners: learners.filter(isOther) }
}
