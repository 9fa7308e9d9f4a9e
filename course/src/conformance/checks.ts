/** The checks of the conformance test. Each one sends messages to a server and tests one rule. */

import { sleep } from '@kontiki/server/internal/cli/signals.js'
import type { AppendEntriesRequest } from 'kontiki/internal/consensus/raft/index.js'
import type { Rule } from './rules.ts'
import { commandsIn, type FakePeer, type LogLine, type Stage } from './stage.ts'

export interface Check {
  readonly rule: Rule
  readonly name: string
  /** Number of servers: the one under test and its peers. */
  readonly servers: number
  /** Whether the list of servers contains the server under test. */
  readonly isListed: boolean
  /**
   * Throws a Blame if the server breaks the rule, and Inconclusive if the check must be repeated.
   */
  readonly run: (stage: Stage) => Promise<void>
}

type Run = Check['run']

function checkAmong(servers: number, rule: Rule, name: string, run: Run): Check {
  return { rule, name, servers, isListed: true, run }
}

function check(rule: Rule, name: string, run: Run): Check {
  return checkAmong(3, rule, name, run)
}

/** Parses a log such as `9 a, 10 b`: the term and the command of each entry. */
function logOf(text: string): LogLine[] {
  return text.split(', ').map((line) => {
    const [term, command = ''] = line.split(' ')
    return [Number(term), command]
  })
}

/* Votes and elections. */

const empty = [0, 0] as const

/** Waits until the server is a candidate, and returns a later term than its own. */
async function laterTerm(stage: Stage): Promise<number> {
  const { term } = await stage.candidacy()
  return term + 10
}

/** Checks that the server does not become leader of this term. */
async function leadsNot(stage: Stage, term: number, why: string): Promise<void> {
  const append = await stage.first.take(
    'appendEntriesRequest',
    stage.quietMs,
    (one) => one.term === term,
  )
  stage.must(append === null, `leads term ${term} with ${why}`)
}

/**
 * Creates a check that compares a candidate's log with the server's, which has the entries of
 * `log`.
 */
function upToDate(
  name: string,
  log: readonly LogLine[],
  last: readonly [number, number],
  isGranted: boolean,
): Check {
  return check('R4', name, async (stage: Stage) => {
    const term = 10
    await stage.follow(stage.first, term, log)
    // The server becomes a candidate when it no longer hears a leader. After that, the request for
    // its vote cannot be too early.
    const { term: own } = await stage.candidacy(term)
    const { voteGranted } = await stage.voteOf(stage.second, own + 10, last)
    const [index, lastTerm] = last
    const mine = `${log.length} entries, the last of term ${log.at(-1)?.[0] ?? 0}`
    const what = `a candidate whose log ends with ${index} of term ${lastTerm}; it has ${mine}`
    stage.must(voteGranted === isGranted, `${voteGranted ? 'votes for' : 'refuses'} ${what}`)
  })
}

const voteChecks: readonly Check[] = [
  check('R5', 'a server votes for at most one candidate per term', async (stage: Stage) => {
    const term = await laterTerm(stage)
    const one = await stage.voteOf(stage.first, term, empty)
    stage.must(one.voteGranted, 'refuses the first candidate of a later term', 'R4')
    const other = await stage.voteOf(stage.second, term, empty)
    stage.must(!other.voteGranted, `votes for two candidates in term ${term}`)
  }),

  check('R5', 'the same candidate gets the vote again', async (stage: Stage) => {
    const term = await laterTerm(stage)
    const one = await stage.voteOf(stage.first, term, empty)
    stage.must(one.voteGranted, 'refuses the first candidate of a later term', 'R4')
    const again = await stage.voteOf(stage.first, term, empty)
    stage.must(again.voteGranted, 'refuses the candidate that it has voted for in this term')
  }),

  check('R5', 'a candidate has voted for itself', async (stage: Stage) => {
    const { term } = await stage.candidacy()
    const response = await stage.second.requestVote(term, empty, stage.quietMs)
    stage.may(response === null || response.term === term, 'it has started another election')
    stage.must(
      response?.voteGranted !== true,
      `is a candidate in term ${term}, but votes for another server in it`,
    )
  }),

  check('R5', 'a candidate that becomes a follower keeps its vote', async (stage: Stage) => {
    const { term } = await stage.candidacy()
    const response = await stage.answerTo(stage.first, term, [], 0)
    stage.may(response.success, 'it has started another election')
    const { voteGranted } = await stage.voteOf(stage.second, term, empty)
    stage.must(!voteGranted, `has voted for itself in term ${term}, but votes again in it`)
  }),

  check(
    'R9',
    'a candidate of an earlier term is refused, with the current term',
    async (stage: Stage) => {
      const term = await laterTerm(stage)
      await stage.voteOf(stage.first, term, empty)
      stage.second.forget()
      const response = await stage.second.requestVote(term - 5, empty, 1000)
      stage.must(response !== null, 'does not answer a RequestVote of an earlier term')
      stage.must(!response.voteGranted, 'votes in an earlier term')
      stage.must(
        response.term >= term,
        `answers with term ${response.term}, but was already in ${term}`,
      )
    },
  ),

  upToDate('a shorter log is refused', logOf('1 a, 1 b'), [1, 1], false),
  upToDate(
    'an earlier last term is refused, even with a longer log',
    logOf('1 a, 5 b'),
    [9, 4],
    false,
  ),
  upToDate(
    'a later last term gets the vote, even with a shorter log',
    logOf('1 a, 1 b, 1 c'),
    [1, 2],
    true,
  ),
  upToDate('an equal log is enough', logOf('1 a, 1 b'), [2, 1], true),

  checkAmong(5, 'R12', 'a vote that arrives three times counts once', async (stage: Stage) => {
    const request = await stage.candidacy()
    for (let i = 0; i < 3; i++) stage.first.vote(request, true)
    await leadsNot(stage, request.term, 'two of five votes, one of them repeated')
  }),

  check('R12', 'a vote of an earlier term does not count', async (stage: Stage) => {
    const early = await stage.candidacy()
    const late = await stage.candidacy(early.term)
    stage.first.vote(early, true)
    stage.second.vote(early, true)
    await leadsNot(stage, late.term, `votes of term ${early.term}`)
  }),

  check('R12', 'a refusal does not count as a vote', async (stage: Stage) => {
    const request = await stage.candidacy()
    for (const peer of stage.peers) peer.vote(request, false)
    await leadsNot(stage, request.term, 'only its own vote')
  }),

  checkAmong(4, 'R12', 'two of four servers are not a majority', async (stage: Stage) => {
    const request = await stage.candidacy()
    stage.first.vote(request, true)
    await leadsNot(stage, request.term, 'two of four votes')
  }),

  check(
    'R12',
    'with a majority it becomes leader, and sends AppendEntries',
    async (stage: Stage) => {
      await stage.elect([stage.second])
    },
  ),

  check('R12', 'without answers it starts an election in a later term', async (stage: Stage) => {
    const { term } = await stage.candidacy()
    const next = await stage.candidacy(term)
    stage.must(next.term > term, `starts another election in term ${term}`)
  }),

  check('R10', 'a server with a leader does not start an election', async (stage: Stage) => {
    const log = logOf('10 a')
    await stage.follow(stage.first, 10, log)
    const areInTime = await stage.hold(stage.first, 10, log, 2 * stage.quietMs)
    await sleep(0)
    const asked = stage.second.messages.some(
      (one) => one.kind === 'requestVoteRequest' && one.term > 10,
    )
    stage.may(!asked || areInTime, 'the heartbeats of the test were late')
    stage.must(!asked, 'asks for votes although it gets heartbeats of a leader every 25 ms')
  }),
]

/* Handling of AppendEntries from a leader. */

const term = 10
const three = logOf('10 a, 10 b, 10 c')

const followingChecks: readonly Check[] = [
  check('R7', 'entries that do not follow the log are refused', async (stage: Stage) => {
    const [one] = three as [LogLine]
    await stage.follow(stage.first, term, [one])
    const response = await stage.answerTo(stage.first, term, three, 2)
    stage.must(!response.success, 'accepts entry 3 although it has no entry 2 (step 2)')
  }),

  check('R6', 'a heartbeat about missing entries is refused', async (stage: Stage) => {
    await stage.follow(stage.first, term, three.slice(0, 1))
    const response = await stage.answerTo(stage.first, term, three, 3)
    stage.must(!response.success, 'accepts a heartbeat about entries that it does not have')
  }),

  check('R7', 'an entry of another term does not match', async (stage: Stage) => {
    const old = logOf('9 a, 9 b')
    await stage.follow(stage.second, 9, old)
    const log = logOf('9 a, 10 x')
    const response = await stage.answerTo(stage.first, term, log, 2)
    stage.must(!response.success, 'accepts a heartbeat about 2@10, but has 2@9 (step 2)')
  }),

  check('R6', 'a refused heartbeat commits nothing', async (stage: Stage) => {
    const old = logOf('9 stale')
    await stage.follow(stage.second, 9, old)
    const log = logOf('10 new, 10 newer')
    await stage.answerTo(stage.first, term, log, 2, 2)
    const isLogged = await stage.logged('stale', stage.quietMs)
    stage.must(!isLogged, 'commits an entry because of a heartbeat that does not match its log')
  }),

  check(
    'R7',
    'a conflicting entry is removed, with all that follow it (step 3)',
    async (stage: Stage) => {
      const old = logOf('9 a, 9 b, 9 c')
      await stage.follow(stage.second, 9, old)
      const log = logOf('9 a, 10 x')
      const taken = await stage.answerTo(stage.first, term, log, 1)
      stage.must(taken.success, 'refuses an entry that follows its log')
      const tail = await stage.answerTo(stage.first, term, [...log, [9, 'c']], 3)
      stage.must(!tail.success, 'keeps an entry after one that was replaced')
      const end = await stage.answerTo(stage.first, term, log, 2)
      stage.must(end.success, 'keeps an entry of an earlier term instead of the leader’s')
    },
  ),

  check('R8', 'a late, shorter request removes nothing', async (stage: Stage) => {
    await stage.follow(stage.first, term, three)
    await stage.answerTo(stage.first, term, three.slice(0, 1), 0)
    const response = await stage.answerTo(stage.first, term, three, 3)
    stage.must(response.success, 'removes entries 2 and 3 because of a late copy of entry 1')
  }),

  check('R8', 'a late heartbeat removes nothing', async (stage: Stage) => {
    await stage.follow(stage.first, term, three)
    await stage.answerTo(stage.first, term, three.slice(0, 1), 1)
    const response = await stage.answerTo(stage.first, term, three, 3)
    stage.must(
      response.success,
      'removes entries 2 and 3 because of a late heartbeat about entry 1',
    )
  }),

  check(
    'R7',
    'commitIndex stops at the last entry that the request verified (step 5)',
    async (stage: Stage) => {
      const old = logOf('9 shared, 9 stale')
      await stage.follow(stage.second, 9, old)
      const log = logOf('9 shared, 10 new')
      await stage.answerTo(stage.first, term, log.slice(0, 1), 1, 2)
      const isLogged = await stage.logged('stale', stage.quietMs)
      stage.must(!isLogged, 'commits an entry that the leader does not have')
    },
  ),

  check(
    'C14',
    'the log file has each committed command once, and no no-ops',
    async (stage: Stage) => {
      const log = logOf('9, 9 first, 10 second')
      await stage.follow(stage.first, term, log, 3)
      const isLogged = await stage.logged('second', stage.patienceMs)
      stage.must(isLogged, 'has not written a committed command into its log file')
      await stage.answerTo(stage.first, term, log, 3, 3)
      const lines = stage.server.logLines()
      const wanted = ['9,2,first', '10,3,second']
      const isRight = JSON.stringify(lines) === JSON.stringify(wanted)
      stage.must(
        isRight,
        `has the lines ${lines.join(' ')} in its log file instead of ${wanted.join(' ')}`,
      )
    },
  ),

  check('C14', 'the log file has no uncommitted commands', async (stage: Stage) => {
    await stage.follow(stage.first, term, three, 1)
    stage.must(
      await stage.logged('a', stage.patienceMs),
      'has not written a committed command into its log file',
    )
    const isLogged = await stage.logged('b', stage.quietMs)
    stage.must(!isLogged, 'writes an uncommitted command into its log file')
  }),

  check('R9', 'a leader of an earlier term is refused', async (stage: Stage) => {
    await stage.follow(stage.first, term, three)
    stage.second.forget()
    const response = await stage.second.append(term - 1, [], 0, 0, 1000)
    stage.must(response !== null, 'does not answer a leader of an earlier term')
    stage.must(!response.success, 'accepts a heartbeat of an earlier term')
    stage.must(
      response.term >= term,
      `answers with term ${response.term}, but was already in ${term}`,
    )
  }),

  check('R12', 'a candidate follows the leader of its term', async (stage: Stage) => {
    const { term: own } = await stage.candidacy()
    const response = await stage.answerTo(stage.first, own, [[own, 'a']], 0)
    stage.may(response.term === own, 'it has started another election')
    stage.must(response.success, 'refuses the leader of the term in which it was a candidate')
  }),

  check('C9', 'a datagram of 60 000 bytes is read', async (stage: Stage) => {
    const log: LogLine[] = Array.from({ length: 60 }, (_, i) => [10, `${i}-${'x'.repeat(990)}`])
    await stage.follow(stage.first, term, log.slice(0, 1))
    const response = await stage.first.append(term, log, 1, 0, 1000)
    const again = response ?? (await stage.first.append(term, log, 1, 0, 1000))
    stage.must(again !== null, 'does not answer a long datagram')
    stage.may(again.term === term, 'it has started an election')
    stage.must(again.success, 'refuses the entries in a long datagram')
    const end = await stage.answerTo(stage.first, term, log, log.length)
    stage.must(end.success, 'has not stored all entries of a long datagram')
  }),

  check('C10', 'invalid datagrams change nothing', async (stage: Stage) => {
    await stage.follow(stage.first, term, three)
    const rubbish = [[], [0], [0xff, 0xff, 0xff], [10, 200, 1], [0x7b, 0x7d], [42, 0]]
    for (const bytes of rubbish) stage.first.sendBytes(Uint8Array.from(bytes))
    stage.first.forget()
    const response = await stage.answerTo(stage.first, term, three, 3)
    stage.must(response.success, 'removes entries because of an invalid datagram')
  }),
]

/* The server as the leader. */

/**
 * Accepts the next AppendEntries to each peer, several times, so that the leader has no unanswered
 * requests.
 */
async function satisfy(stage: Stage, peers: readonly FakePeer[], rounds = 3): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    for (const peer of peers) {
      const append = await stage.nextAppend(peer)
      stage.must(append !== null, 'is the leader, but sends nothing to a peer', 'R15')
      peer.accept(append)
    }
  }
}

/** Returns the next AppendEntries with this command. */
async function carrying(
  stage: Stage,
  peer: FakePeer,
  command: string,
): Promise<AppendEntriesRequest> {
  const append = await stage.nextAppend(peer, (one) => commandsIn(one).includes(command))
  stage.must(append !== null, `is the leader, but does not send the command ${command}`, 'C12')
  return append
}

/**
 * Returns whether the server shows, in an AppendEntries or its log file, that the entry is
 * committed.
 */
async function commits(stage: Stage, command: string, index: number): Promise<boolean> {
  const told = stage.peers.map((peer) =>
    peer.take('appendEntriesRequest', stage.quietMs, (one) => one.leaderCommit >= index),
  )
  const logged = stage.logged(command, stage.quietMs)
  return (await Promise.all([logged, ...told])).some((one) => one !== null && one !== false)
}

function placeOf(append: AppendEntriesRequest, command: string): number {
  return append.prevLogIndex + 1 + commandsIn(append).indexOf(command)
}

/**
 * Fills a datagram, so that the next entry is sent in another one. The default limit is 1372 bytes
 * (C9).
 */
const long = 'x'.repeat(1300)

const leadingChecks: readonly Check[] = [
  check(
    'C8',
    'an answer to a heartbeat does not acknowledge later entries',
    async (stage: Stage) => {
      await stage.elect()
      await satisfy(stage, [stage.first], 5)
      // One heartbeat stays unanswered until a command has been sent.
      const beat = await stage.nextAppend(stage.first)
      stage.may(beat !== null, 'it is no longer the leader')
      await stage.client('early')
      const append = await carrying(stage, stage.first, 'early')
      stage.first.accept(beat)
      const isCommitted = await commits(stage, 'early', placeOf(append, 'early'))
      stage.must(!isCommitted, 'commits an entry that no follower has acknowledged')
    },
  ),

  check('C8', 'answers to many heartbeats do not acknowledge entries', async (stage: Stage) => {
    await stage.elect()
    await satisfy(stage, stage.peers, 8)
    await stage.client('early')
    const append = await carrying(stage, stage.first, 'early')
    const isCommitted = await commits(stage, 'early', placeOf(append, 'early'))
    stage.must(!isCommitted, 'commits an entry that no follower has acknowledged')
  }),

  check('R13', 'an entry on a majority is committed', async (stage: Stage) => {
    await stage.elect()
    await stage.client('wanted')
    const deadline = performance.now() + stage.patienceMs
    let isLogged = false
    while (!isLogged && performance.now() < deadline) {
      const append = await stage.nextAppend(stage.first)
      if (append !== null) stage.first.accept(append)
      isLogged = await stage.logged('wanted', 0)
    }
    stage.must(isLogged, 'does not commit a command that a majority has')
  }),

  check('R13', 'entries of an earlier term are not committed by counting', async (stage: Stage) => {
    // The server has an entry of an earlier term that fills a datagram, and becomes leader.
    const log: LogLine[] = [[10, long]]
    await stage.follow(stage.first, 10, log)
    const first = await stage.elect()
    stage.may(first.term > 10, 'its term was not later than that of the test')
    // The peer accepts the old entry, and rejects all entries of the new term.
    const end = performance.now() + stage.quietMs
    let accepted = 0
    while (performance.now() < end) {
      const append = await stage.first.take('appendEntriesRequest', 50)
      if (append === null) continue
      const holds = append.prevLogIndex + append.entries.length
      const told = `commits entry 1 of term 10 in term ${append.term} by counting its copies`
      stage.must(append.leaderCommit === 0, told)
      if (holds > 1 || (accepted === 0 && append.prevLogIndex === 1)) stage.first.refuse(append)
      else if (holds === 1) {
        stage.first.accept(append)
        accepted += 1
      }
    }
    stage.may(accepted > 0, 'it sent the old entry only together with newer ones')
    const isLogged = stage.server.logText().includes(long)
    stage.must(!isLogged, 'commits an entry of an earlier term by counting its copies')
  }),

  checkAmong(4, 'R13', 'an entry on two of four servers is not committed', async (stage: Stage) => {
    await stage.elect()
    await satisfy(stage, stage.peers)
    await stage.client('half')
    const append = await carrying(stage, stage.first, 'half')
    // From now on one peer accepts everything, and the others do not answer.
    stage.first.accept(append)
    const index = placeOf(append, 'half')
    const told = stage.peers
      .slice(1)
      .map((peer) =>
        peer.take('appendEntriesRequest', stage.quietMs, (one) => one.leaderCommit >= index),
      )
    const end = performance.now() + stage.quietMs
    while (performance.now() < end) {
      const next = await stage.first.take('appendEntriesRequest', 50)
      if (next !== null) stage.first.accept(next)
    }
    const isTold = (await Promise.all(told)).some((one) => one !== null)
    const isLogged = await stage.logged('half', 0)
    stage.must(!isTold && !isLogged, 'commits an entry that only two of four servers have')
  }),

  check('R13', 'a follower without entries receives them', async (stage: Stage) => {
    const log = logOf('10 a, 10 b, 10 c')
    await stage.follow(stage.first, 10, log)
    const { term } = await stage.elect()
    const deadline = performance.now() + stage.patienceMs
    for (;;) {
      const append = await stage.nextAppend(stage.first)
      stage.must(append !== null, 'is the leader, but stops sending to a peer that refuses', 'R15')
      stage.may(append.term === term, 'it was elected again')
      if (append.prevLogIndex === 0) break
      stage.first.refuse(append)
      const what = `still sends entries after ${append.prevLogIndex} to a follower that has none`
      stage.must(performance.now() < deadline, what)
    }
  }),

  check('R15', 'requests to a follower that does not answer are repeated', async (stage: Stage) => {
    await stage.elect()
    for (let i = 0; i < 4; i++) {
      await satisfy(stage, [stage.second], 2)
      const append = await stage.nextAppend(stage.first)
      stage.must(append !== null, 'stops sending to a peer that does not answer')
    }
  }),

  check('R9', 'a leader steps down when it receives a later term', async (stage: Stage) => {
    const first = await stage.elect()
    stage.first.refuse(first, first.term + 5)
    const { term } = await stage.candidacy(first.term)
    stage.must(
      term > first.term + 5,
      `starts an election in term ${term} after it received ${first.term + 5}`,
    )
  }),

  check('R9', 'a leader follows the leader of a later term', async (stage: Stage) => {
    const { term } = await stage.elect()
    const later = term + 5
    const response = await stage.answerTo(stage.second, later, [[later, 'a']], 0)
    stage.must(response.success, 'refuses the leader of a later term')
  }),
]

/* The handout's own rules: client commands, suspend and resume, and the program itself. */

const log = logOf('10 a')

const courseChecks: readonly Check[] = [
  {
    ...check('C3', 'a server that is not in the list exits with status 1', async (stage: Stage) => {
      const { status } = await stage.server.end(stage.patienceMs)
      stage.must(stage.server.death !== null, 'keeps running although the file does not list it')
      const what = `exits with status ${status} instead of 1, although the file does not list it`
      stage.must(status === 1, what)
    }),
    isListed: false,
  },

  check('C12', 'the leader appends a client’s command', async (stage: Stage) => {
    await stage.elect()
    await stage.client('Hello-1')
    const append = await stage.nextAppend(stage.first, (one) => commandsIn(one).includes('Hello-1'))
    stage.must(
      append !== null,
      'is the leader, but does not send a client’s command to its followers',
    )
  }),

  check('C12', 'a follower forwards a client’s command to its leader', async (stage: Stage) => {
    await stage.follow(stage.first, term, log)
    await stage.client('Hello-2')
    const until = performance.now() + stage.patienceMs
    let passed: string | null = null
    while (passed === null && performance.now() < until) {
      stage.first.sendAppend(term, log, 1, 0)
      passed = await stage.first.takeCommand('Hello-2', 40)
    }
    stage.must(passed !== null, 'does not forward a command to its leader')
    stage.must(stage.second.commands.length === 0, 'forwards a command to a follower')
  }),

  check('C13', 'a suspended server sends no messages', async (stage: Stage) => {
    await stage.follow(stage.first, term, log)
    stage.server.type('suspend')
    await sleep(stage.quietMs / 2)
    for (const peer of stage.peers) peer.forget()
    stage.first.sendAppend(term, log, 1, 0)
    await stage.first.take('appendEntriesResponse', stage.quietMs)
    const said = stage.peers.flatMap((peer) => peer.messages).length
    const answered = await stage.first.append(term, log, 1, 0, stage.quietMs)
    stage.must(answered === null && said === 0, 'sends messages while it is suspended')
  }),

  check(
    'C13',
    'a resumed server is a follower with its log, and starts no election at once',
    async (stage: Stage) => {
      await stage.follow(stage.first, term, log)
      stage.server.type('suspend')
      await sleep(stage.quietMs)
      for (const peer of stage.peers) peer.forget()
      stage.server.type('resume')
      const early = await stage.second.take('requestVoteRequest', 50)
      stage.must(early === null, 'starts an election as soon as it is resumed')
      // The leader continues to send until the server has answered.
      const until = performance.now() + stage.patienceMs
      let response = null
      while (response === null && performance.now() < until) {
        response = await stage.first.append(term, log, 1, 0, 30)
      }
      stage.must(response !== null, 'does not answer its leader after it is resumed')
      stage.may(
        response.term === term,
        'its election timeout ended before the next heartbeat of the test',
      )
      stage.must(response.success, 'has lost its log while it was suspended')
    },
  ),

  check('C13', 'a suspended server keeps its vote', async (stage: Stage) => {
    const { term: own } = await stage.candidacy()
    const later = own + 10
    const one = await stage.voteOf(stage.first, later, [0, 0])
    stage.must(one.voteGranted, 'refuses the first candidate of a later term', 'R4')
    stage.server.type('suspend')
    // Some servers process one line per read. C16 has a separate check for that.
    await sleep(stage.quietMs / 2)
    stage.server.type('resume')
    await sleep(20)
    const other = await stage.voteOf(stage.second, later, [0, 0], 'C13')
    stage.must(!other.voteGranted, 'votes a second time in a term after it was resumed')
  }),

  check('C16', 'suspend and resume are two commands, even in one read', async (stage: Stage) => {
    await stage.follow(stage.first, term, log)
    stage.server.type('suspend\nresume')
    await sleep(stage.quietMs / 2)
    stage.first.forget()
    let response = null
    for (let tries = 0; response === null && tries < 3; tries++) {
      response = await stage.first.append(term, log, 1, 0, 1000)
    }
    stage.must(response !== null, 'ignores "resume" if it arrives together with "suspend"')
  }),

  check(
    'C16',
    'print and log are answered, and an unknown command does no harm',
    async (stage: Stage) => {
      await stage.follow(stage.first, term, log)
      for (const line of ['print', 'log', 'no-such-command', '']) stage.server.type(line)
      const until = performance.now() + stage.patienceMs
      while (stage.server.stdout === '' && performance.now() < until) await sleep(20)
      stage.must(stage.server.stdout !== '', 'prints nothing for print and log')
      stage.must(stage.server.isRunning, `has ended ${stage.server.death}`)
    },
  ),
]

/* All checks for a single server. */

export const checks: readonly Check[] = [
  ...voteChecks,
  ...followingChecks,
  ...leadingChecks,
  ...courseChecks,
]
