/**
 * Parses the commands of a scenario, including expectations, membership changes, forged messages
 * and selectors. The first word decides how the rest is read.
 */
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  appendEntriesAccepted,
  appendEntriesRefused,
  appendEntriesRequest,
  defaultOptions,
  type Entry,
  entry,
  type Message,
  type RaftOptions,
  requestVoteRequest,
  requestVoteResponse,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  anyLink,
  anyMessage,
  type Command,
  type DiskMode,
  type Expectation,
  type ExpectedField,
  type ExpectedRole,
  type Links,
  type MessageSort,
  parseTerms,
  placeholderEntry,
  type RequestedChange,
  type Selector,
  type Sight,
  untilQuiet,
  Words,
} from './commands.ts'
import { Problem } from './scenario.ts'

/** Largest number of commands in one `propose`. */
const proposalsMax = 10_000

type CommandParser = (words: Words, text: string) => Command

/** Parses one command. `servers` has the server names declared so far. */
export function parseCommand(text: string, servers: ReadonlySet<ServerId>): Command {
  const words = new Words(text, servers)
  const verb = words.word('a command')
  const parse = parsersByVerb.get(verb)
  if (parse === undefined) throw new Problem('SYNTAX', `there is no command "${verb}"`)
  if (verb !== 'servers' && verb !== 'seed' && servers.size === 0) {
    throw new Problem('SYNTAX', `list the servers before "${verb}"`)
  }
  const command = parse(words, text)
  words.end()
  return command
}

const parsersByVerb: ReadonlyMap<string, CommandParser> = new Map<string, CommandParser>([
  ['servers', parseServers],
  ['log', (words) => ({ kind: 'log', ids: parseIds(words), terms: parseTerms(words) })],
  ['term', (words) => ({ kind: 'term', ids: parseIds(words), term: words.integer('a term') })],
  ['vote', (words) => ({ kind: 'vote', ids: parseIds(words), candidateId: words.server() })],
  ['joining', (words) => ({ kind: 'joining', ids: words.servers() })],
  ['foreign', (words) => ({ kind: 'foreign', ids: words.servers() })],
  ['options', parseOptions],
  ['seed', (words) => ({ kind: 'seed', seed: words.quoted('a seed in quotes') })],
  ['leader', (words) => ({ kind: 'leader', id: words.server() })],

  ['timeout', (words) => ({ kind: 'timeout', id: words.server() })],
  ['heartbeat', (words) => ({ kind: 'heartbeat', id: words.server() })],
  ['quorum-check', (words) => ({ kind: 'quorumCheck', id: words.server() })],
  ['run', (words) => ({ kind: 'run', duration: words.milliseconds('a duration') })],
  ['wait', parseWait],
  ['clock', parseClock],
  ['wake', (words) => ({ kind: 'wake', id: words.server() })],

  ['propose', parsePropose],
  ['read', parseRead],
  ['add', (words) => parseMembershipStep('add', words)],
  ['promote', (words) => parseMembershipStep('promote', words)],
  ['remove', (words) => parseMembershipStep('remove', words)],
  ['change', parseChange],

  ['transfer', parseTransfer],

  ['deliver', parseDeliver],
  ['drop', (words) => ({ kind: 'drop', which: parseSelector(words) })],
  [
    'repeat',
    (words) => ({ kind: 'repeat', which: parseSelector(words), name: parseOptionalName(words) }),
  ],
  ['hold', parseHold],
  ['release', parseRelease],
  ['cut', (words) => ({ kind: 'cut', links: parseLinks(words) })],
  ['disconnect', parseDisconnect],
  ['heal', (words) => ({ kind: 'heal', links: words.isAtEnd ? anyLink : parseLinks(words) })],
  ['partition', parsePartition],
  ['forge', parseForge],

  ['crash', parseCrash],
  ['restart', (words) => ({ kind: 'restart', ids: words.servers() })],
  ['wipe', (words) => ({ kind: 'wipe', ids: words.servers() })],
  ['suspend', (words) => ({ kind: 'suspend', ids: words.servers() })],
  ['resume', (words) => ({ kind: 'resume', ids: words.servers() })],
  ['disk', parseDisk],
  ['save', (words) => ({ kind: 'save', id: words.server() })],
  ['snapshot', (words) => ({ kind: 'snapshot', ids: words.servers() })],

  ['show', parseShow],
  ['expect', (words) => ({ kind: 'expect', expectation: parseExpectation(words) })],
])

/** Parses the servers before the equals sign of a setup command, such as `1 2 =`. */
function parseIds(words: Words): readonly ServerId[] {
  const ids = words.servers()
  words.require('=')
  return ids
}

function parseServers(words: Words): Command {
  const ids: ServerId[] = []
  while (!words.isAtEnd) {
    const id = words.word('a server')
    if (!/^[\w.:-]+$/u.test(id) || id === 'all') {
      throw new Problem('SYNTAX', `"${id}" is not a valid server name`)
    }
    if (ids.includes(id)) throw new Problem('SYNTAX', `server ${id} is listed twice`)
    ids.push(id)
  }
  if (ids.length === 0) throw new Problem('SYNTAX', 'a server is missing')
  return { kind: 'servers', ids }
}

function parseDisconnect(words: Words): Command {
  const from = words.server()
  words.require('at')
  return { kind: 'disconnect', from, ids: words.servers() }
}

function parseOptions(words: Words): Command {
  const options = new Map<string, number | boolean>()
  do {
    const name = words.word('an option')
    const isKnown = ['preVote', 'leaseClockDriftMax', 'adaptiveTimeoutMaxMs'].includes(name)
    if (!isKnown && typeof defaultOptions[name as keyof RaftOptions] !== 'number') {
      throw new Problem('SYNTAX', `there is no numeric option "${name}"`)
    }
    words.require('=')
    options.set(name, name === 'preVote' ? parseOnOff(words) : words.integer(name))
  } while (!words.isAtEnd)
  return { kind: 'options', options }
}

function parseOnOff(words: Words): boolean {
  if (words.take('on')) return true
  words.require('off')
  return false
}

/** Parses `read 2 "a" "b" under a lease`. The names appear only in the transcript. */
function parseRead(words: Words): Command {
  const id = words.server()
  const names = [words.quoted("a read's name in quotes")]
  while (words.isAtQuoted) names.push(words.quoted("another read's name"))
  const isLeased = words.take('under')
  if (isLeased) {
    words.require('a')
    words.require('lease')
  }
  return { kind: 'read', id, names, consistency: isLeased ? 'lease' : 'linearizable' }
}

function parseWait(words: Words): Command {
  const ids = words.servers()
  return { kind: 'wait', ids, duration: words.milliseconds('a duration') }
}

/**
 * Parses `clock 1 12.5ms`, counted from the clock's start, and `clock 1 +12.5ms`, counted from now.
 */
function parseClock(words: Words): Command {
  const id = words.server()
  const isRelative = words.take('+')
  return { kind: 'clock', id, time: words.milliseconds('a time'), isRelative }
}

/** Parses `propose 1 "a" "b"`, `propose 1 "x" 20 times`, `propose 1 "big" of 1400 bytes`. */
function parsePropose(words: Words): Command {
  const id = words.server()
  const first = words.quoted('a command in quotes')
  const commands = [first]
  if (words.isAtInteger) {
    const times = words.integer('a number of times')
    words.require('times')
    if (times < 1 || times > proposalsMax) {
      throw new Problem('SYNTAX', `a command can be proposed 1 to ${proposalsMax} times`)
    }
    return {
      kind: 'propose',
      id,
      commands: Array.from({ length: times }, (_, i) => first + (i + 1)),
    }
  }
  if (words.take('of')) {
    const length = words.integer('a length')
    words.require('bytes')
    return { kind: 'propose', id, commands: [first.padEnd(length, '.')] }
  }
  while (words.isAtQuoted) commands.push(words.quoted('a command'))
  return { kind: 'propose', id, commands }
}

/**
 * Parses `deliver`. Without a number of rounds, it delivers until the network is quiet. If the
 * selector names one direction, a kind or a single message, it delivers one round.
 */
function parseDeliver(words: Words): Command {
  if (words.isAtInteger) {
    const rounds = parseRounds(words)
    return { kind: 'deliver', which: parseSelector(words), rounds }
  }
  const which = parseSelector(words)
  const { from, to, bothWays } = which.links
  const isConversation = which.sort === 'message' && (bothWays || (from === null && to === null))
  const isSingle = which.place !== null || which.name !== null
  return { kind: 'deliver', which, rounds: isConversation && !isSingle ? untilQuiet : 1 }
}

function parseRounds(words: Words): number {
  const rounds = words.integer('a number of rounds')
  if (!words.take('round')) words.require('rounds')
  return rounds
}

/**
 * Parses `hold`. `hold 1→2` holds the whole link. `hold 1→2 #1` and `hold 1→2 as late` hold only
 * messages that are already in flight.
 */
function parseHold(words: Words): Command {
  const which = parseSelector(words)
  const name = parseOptionalName(words)
  const isLink = which.place === null && which.sort === 'message' && name === null
  return isLink && which.name === null
    ? { kind: 'holdLinks', links: which.links }
    : { kind: 'holdMessages', which, name }
}

function parseRelease(words: Words): Command {
  const which = parseSelector(words)
  if (which.place !== null || which.sort !== 'message') {
    throw new Problem('SYNTAX', 'release needs a link, or the name of a message')
  }
  return { kind: 'release', which }
}

function parseOptionalName(words: Words): string | null {
  return words.take('as') ? parseName(words) : null
}

/** Parses `partition 1 2 | 3 4`. Servers that are not listed stay together. */
function parsePartition(words: Words): Command {
  const groups = [words.servers()]
  while (words.take('|')) groups.push(words.servers())
  const named = groups.flat()
  if (new Set(named).size !== named.length) {
    throw new Problem('SYNTAX', 'a server can be on only one side of a partition')
  }
  return { kind: 'partition', groups }
}

function parseForge(words: Words, text: string): Command {
  const { from, to, bothWays } = words.link()
  if (bothWays) throw new Problem('SYNTAX', 'a message needs one direction, as in 1→2')
  const said = text.replace(/^\s*forge\s+\S+\s*/u, '')
  while (!words.isAtEnd) words.word('the message')
  return { kind: 'forge', message: parseMessage(from, to, said) }
}

function parseCrash(words: Words): Command {
  const id = words.server()
  const keeping = words.take('keeping') ? words.integer('a number of saves') : 0
  return { kind: 'crash', id, keeping }
}

const diskModes: readonly DiskMode[] = ['saves', 'holds', 'fails']

function parseDisk(words: Words): Command {
  const ids = words.servers()
  if (words.take('has')) {
    words.require('space')
    return { kind: 'diskSpace', ids, roomBytes: null }
  }
  if (words.take('full')) {
    const roomBytes = words.take('but') ? parseFreeBytes(words) : 0
    return { kind: 'diskSpace', ids, roomBytes }
  }
  const mode = diskModes.find((known) => words.take(known))
  if (mode === undefined)
    throw new Problem('SYNTAX', `a disk ${diskModes.join(', ')}, is full or has space`)
  return { kind: 'disk', ids, mode }
}

/** Parses the free space of a full disk: `for 2000 bytes`. */
function parseFreeBytes(words: Words): number {
  words.require('for')
  const bytes = words.integer('a number of bytes')
  words.require('bytes')
  return bytes
}

const showTargets: readonly Sight[] = ['state', 'log', 'disk', 'peers', 'timers', 'messages']

function parseShow(words: Words): Command {
  const sight = showTargets.find((known) => words.take(known)) ?? 'state'
  if (sight === 'messages' && isAtLinks(words)) {
    throw new Problem('SYNTAX', 'show messages has no arguments: it shows all messages')
  }
  return { kind: 'show', sight, ids: words.serversOrAll() }
}

// Expectations; expectations.ts checks them.

const roles: readonly ExpectedRole[] = ['follower', 'candidate', 'down', 'suspended']
const boundWords = ['most', 'least'] as const

function parseExpectation(words: Words): Expectation {
  if (words.take('quiet')) return { kind: 'quiet' }
  if (words.take('invariants')) return { kind: 'invariants' }
  if (words.take('no')) {
    if (words.take('learners')) return parseLearners(words, [])
    words.require('leader')
    return { kind: 'leader', id: null }
  }
  if (words.take('leader')) return { kind: 'leader', id: words.server() }
  if (words.take('electable')) {
    return { kind: 'electable', ids: words.take('none') ? [] : words.servers() }
  }
  if (words.take('breach')) {
    return { kind: 'breach', invariant: words.quoted('a guarantee in quotes') }
  }
  if (words.take('voters')) return parseVoters(words)
  if (words.take('learners')) return parseLearners(words, words.servers())
  const role = roles.find((known) => words.take(known))
  if (role !== undefined) return { kind: 'role', role, at: words.servers() }
  if (words.take('logs')) {
    words.require('equal')
    return { kind: 'logsEqual', at: parseAtServers(words) }
  }
  return parseCount(words) ?? parseField(words)
}

/** Parses `at 1 2`. Without it, returns null, which stands for every running server. */
function parseAtServers(words: Words): readonly ServerId[] | null {
  return words.take('at') ? words.servers() : null
}

/** Parses `at most 3 rounds`, `exactly 2 AppendEntriesRequest 1→3`. */
function parseCount(words: Words): Expectation | null {
  let bound: 'at most' | 'at least' | 'exactly'
  if (words.take('exactly')) {
    bound = 'exactly'
  } else {
    if (!words.take('at')) return null
    const extreme = boundWords.find((known) => words.take(known))
    if (extreme === undefined)
      throw new Problem('SYNTAX', '"at" must be followed by "most" or "least"')
    bound = `at ${extreme}`
  }
  const number = words.integer('a number')
  if (words.take('round') || words.take('rounds')) return { kind: 'count', bound, number, of: null }
  const of = parseSelector(words)
  if (of.place !== null || of.name !== null) {
    throw new Problem('SYNTAX', 'only rounds and kinds of messages can be counted')
  }
  return { kind: 'count', bound, number, of }
}

/** Parses `commitIndex 3 at 1 2`, `saved vote 1 at 2`, `log 1,1,2`, `matchIndex 3 of 2 at 1`. */
function parseField(words: Words): Expectation {
  const isSaved = words.take('saved')
  const name = words.word('an expectation')
  const expected = (field: ExpectedField, value: number | string): Expectation => {
    return { kind: 'field', field, value, at: parseAtServers(words) }
  }
  const indexOrNone = () => (words.take('none') ? 'none' : words.integer('an index'))
  const serverOrNone = () => (words.take('none') ? 'none' : words.server())
  switch (name) {
    case 'log':
      return parseLog(words, isSaved)
    case 'term':
      return expected(isSaved ? 'savedTerm' : 'term', words.integer('a term'))
    case 'vote':
      return expected(isSaved ? 'savedVote' : 'vote', serverOrNone())
    case 'snapshot':
      return expected(isSaved ? 'savedSnapshot' : 'snapshot', indexOrNone())
    case 'leaderId':
      return expected('leaderId', serverOrNone())
    case 'commitIndex':
      return expected('commitIndex', words.integer('an index'))
    case 'matchIndex':
    case 'nextIndex': {
      const value = words.integer('an index')
      words.require('of')
      const of = words.server()
      words.require('at')
      return { kind: 'peer', field: name, value, of, at: words.server() }
    }
    default:
      throw new Problem('SYNTAX', `there is no expectation "${name}"`)
  }
}

/** Parses `log 1,1,2`, and `log 2,2 after 5` if the entries through 5 are only in a snapshot. */
function parseLog(words: Words, isSaved: boolean): Expectation {
  const terms = parseTerms(words)
  const after = words.take('after') ? words.integer('an index') : 0
  return { kind: 'log', isSaved, terms, after, at: parseAtServers(words) }
}

// Membership changes, leadership transfers and expected configurations.

/**
 * Parses `add 4 at 1`, `promote 4 5 at 1`, `remove 3 at 1`: changes to the configuration of server
 * 1.
 */
function parseMembershipStep(kind: 'add' | 'promote' | 'remove', words: Words): Command {
  const servers = words.servers()
  words.require('at')
  return { kind: 'change', at: words.server(), wanted: { kind, servers }, force: isForced(words) }
}

/** Parses `change voters 1 2 4 learners 5 at 1`, which has the complete new configuration. */
function parseChange(words: Words): Command {
  words.require('voters')
  const voters = words.isAtServer ? words.servers() : []
  const learners = words.take('learners') ? words.servers() : []
  const wanted: RequestedChange = { kind: 'whole', voters, learners }
  words.require('at')
  return { kind: 'change', at: words.server(), wanted, force: isForced(words) }
}

/** Parses `transfer 2 at 1`: leader 1 hands over to 2. Without the 2, it picks a successor. */
function parseTransfer(words: Words): Command {
  const to = words.isAt('at') ? null : words.server()
  words.require('at')
  return { kind: 'transfer', at: words.server(), to }
}

function isForced(words: Words): boolean {
  return words.take('by') && words.take('force')
}

/**
 * Parses `voters 1 2 4`, or for a joint configuration `voters 1 2 4 | 1 2 3`, the new group first.
 */
function parseVoters(words: Words): Expectation {
  const voters = words.servers()
  const votersOld = words.take('|') ? words.servers() : null
  return { kind: 'voters', voters, votersOld, at: parseAtServers(words) }
}

/** Parses `learners 4 5`. `no learners` expects none. */
function parseLearners(words: Words, learners: readonly ServerId[]): Expectation {
  return { kind: 'learners', learners, at: parseAtServers(words) }
}

// Messages for `forge`, in the notation of the transcript. They are messages that a correct server
// would never send, or not in this state.

/** The default request id of a forged message. Not 0, which only other implementations send. */
const defaultRequestId = 1

/**
 * Parses messages such as `AppendEntriesRequest term=1 prev=1@1 entries=[2@1 "x"] leaderCommit=0`.
 */
function parseMessage(from: ServerId, to: ServerId, text: string): Message {
  const [kind = ''] = text.split(/\s/u, 1)
  let rest = text.slice(kind.length)
  const message = buildMessage(kind, from, to, (name, pattern, isOptional) => {
    if (isOptional && !new RegExp(`\\s${name}=`, 'u').test(rest)) return []
    const match = pattern.exec(rest)
    if (match === null) throw new Problem('SYNTAX', `the message has no ${name}`)
    rest = rest.replace(match[0], '')
    return match.slice(1)
  })
  if (rest.trim() === '') return message
  throw new Problem('SYNTAX', `"${rest.trim()}" is not a field of this message`)
}

/** Removes a field from a message, whose fields may be in any order. Returns the matched groups. */
type TakeField = (name: string, pattern: RegExp, isOptional?: boolean) => string[]

function buildMessage(kind: string, from: ServerId, to: ServerId, take: TakeField): Message {
  const number = (name: string, usual?: number): number =>
    Number(take(name, new RegExp(`(?<=\\s)${name}=(\\d+)`, 'u'), usual !== undefined)[0] ?? usual)
  const place = (name: string, isOptional = false): [index: number, term: number] => {
    const [index, term] = take(name, new RegExp(`(?<=\\s)${name}=(\\d+)@(\\d+)`, 'u'), isOptional)
    return [Number(index ?? 0), Number(term ?? 0)]
  }
  const either = (yes: string, no: string): boolean =>
    take(`${yes} or ${no}`, new RegExp(`\\b(${yes}|${no})\\b`))[0] === yes
  const term = number('term')
  const requestId = number('requestId', defaultRequestId)
  // Response constructors take the request that they answer, so swap sender and receiver.
  const answered = { from: to, to: from, requestId }
  switch (kind) {
    case 'RequestVoteRequest':
      return requestVoteRequest(from, to, term, ...place('last'), requestId)
    case 'RequestVoteResponse':
      return requestVoteResponse(answered, term, either('granted', 'refused'))
    case 'AppendEntriesRequest': {
      const entries = parseEntries(take('entries', /(?<=\s)entries=\[(.*)\]/u)[0] ?? '')
      const prev = place('prev')
      const leaderCommit = number('leaderCommit')
      return appendEntriesRequest(from, to, term, ...prev, entries, leaderCommit, requestId)
    }
    case 'AppendEntriesResponse':
      if (either('success', 'failure')) {
        return appendEntriesAccepted(answered, term, number('matchIndex', 0))
      }
      return appendEntriesRefused(answered, term, ...place('hint', true))
    default:
      throw new Problem('SYNTAX', `there is no kind of message "${kind}"`)
  }
}

function parseEntries(list: string): Entry[] {
  const pattern = /(\d+)@(\d+)(?: (noop)| "((?:[^"\\]|\\.)*)")?(?:, |$)/gu
  const rest = list.replace(pattern, '')
  if (rest !== '') throw new Problem('SYNTAX', `"${rest}" is not a list of entries`)
  return [...list.matchAll(pattern)].map(([, index, term, noop, command]) => {
    if (noop !== undefined) return entry(Number(index), Number(term), 'noop', utf8Encode(''))
    if (command === undefined) return placeholderEntry(Number(index), Number(term))
    return entry(Number(index), Number(term), 'command', utf8Encode(command))
  })
}

// Selectors of messages and links: `1→2`, `1↔2`, `to 3`, `from 1`, `responses from 2 to 1`,
// `1→2 #2`, `1→2 last`, or a name that a message got with `as`.

const messageSortsByWord: ReadonlyMap<string, MessageSort> = new Map([
  ['message', 'message'],
  ['messages', 'message'],
  ['request', 'request'],
  ['requests', 'request'],
  ['response', 'response'],
  ['responses', 'response'],
  ['RequestVoteRequest', 'requestVoteRequest'],
  ['RequestVoteResponse', 'requestVoteResponse'],
  ['AppendEntriesRequest', 'appendEntriesRequest'],
  ['AppendEntriesResponse', 'appendEntriesResponse'],
  ['PreVoteRequest', 'preVoteRequest'],
  ['PreVoteResponse', 'preVoteResponse'],
  ['TimeoutNowRequest', 'timeoutNowRequest'],
  ['InstallSnapshotRequest', 'installSnapshotRequest'],
  ['InstallSnapshotResponse', 'installSnapshotResponse'],
  ['ReadIndexRequest', 'readIndexRequest'],
  ['ReadIndexResponse', 'readIndexResponse'],
])

function parseSelector(words: Words): Selector {
  if (words.isAtEnd) return anyMessage
  const sort = parseMessageSort(words)
  if (sort === null && !isAtLinks(words)) {
    return { links: anyLink, sort: 'message', place: null, name: parseName(words) }
  }
  const links = isAtLinks(words) ? parseLinks(words) : anyLink
  return { links, sort: sort ?? 'message', place: parsePosition(words), name: null }
}

/** Parses `1→2`, `1↔2`, `from 1`, `to 2`, `from 1 to 2`. */
function parseLinks(words: Words): Links {
  if (words.isAtLink) return words.link()
  const from = words.take('from') ? words.server() : null
  const to = words.take('to') ? words.server() : null
  if (from === null && to === null) {
    throw new Problem('SYNTAX', 'a link is written as 1→2, 1↔2, from 1 or to 2')
  }
  return { from, to, bothWays: false }
}

function isAtLinks(words: Words): boolean {
  return words.isAtLink || words.isAt('from') || words.isAt('to')
}

function parseMessageSort(words: Words): MessageSort | null {
  for (const [word, sort] of messageSortsByWord) if (words.take(word)) return sort
  return null
}

function parsePosition(words: Words): number | 'last' | null {
  if (words.take('last')) return 'last'
  const place = words.takeMatch(/^#([1-9]\d*)$/)
  return place === null ? null : Number(place)
}

/** Parses the name of a message, a plain word. */
function parseName(words: Words): string {
  const name = words.word('the name of a message')
  if (!/^[a-z][\w-]*$/i.test(name))
    throw new Problem('SYNTAX', `"${name}" is not a valid name of a message`)
  return name
}
