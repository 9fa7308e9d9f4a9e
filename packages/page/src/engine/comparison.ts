/**
 * ALPO and Raft side by side: two sessions with the same script and the same actions, recorded as
 * one run. Each line of the script begins at the same time in both clusters. The servers, links and
 * messages of each protocol have its name in their ids: see recording.ts.
 */
import { Guarantees } from './guarantees.ts'
import { type NextEvent, RecordedRun } from './recorded-run.ts'
import type { Breach, Flight, Moment, News, Protocol, ServerView } from './recording.ts'
import { type Action, ClusterRun, commandPauseMs, type Plan } from './session.ts'
import { news } from './story.ts'

/** One of the two clusters. */
interface Side {
  readonly protocol: Protocol
  readonly session: ClusterRun
}

/** Starts the run of a plan. If its script names both ALPO and Raft, they run side by side. */
export function openRun(plan: Plan): ClusterRun | ComparedRun {
  return /^protocol alpo raft$/m.test(plan.script) ? new ComparedRun(plan) : new ClusterRun(plan)
}

export class ComparedRun extends RecordedRun {
  plan: Plan
  readonly #sides: readonly Side[]
  /** The line of the script that both clusters have reached. */
  #scriptLine = 0
  /** The earliest time for an event of the current script line. */
  #earliestTime = 0
  #lastChapter = ''
  /** Checks ALPO, which keeps running after a violation. Each broken guarantee is reported once. */
  readonly #guarantees = new Guarantees()
  readonly #brokenGuarantees = new Set<string>()

  constructor(plan: Plan) {
    super()
    this.plan = plan
    const script = { ...plan, actions: [] }
    this.#sides = (['alpo', 'raft'] as const).map((protocol) => {
      return { protocol, session: new ClusterRun(script, protocol) }
    })
    const begin = { time: 0, what: 'The run begins', arrived: null, news: [], breach: null }
    this.moments.push({ ...begin, ...this.#combinedState() })
  }

  /** The script's expectations that failed. */
  get failedExpectations(): string[] {
    return this.#sides.flatMap(({ session }) => session.failedExpectations)
  }

  /** Runs the next event of either cluster. Returns false if there is none. */
  advance(): boolean {
    if (this.isOver) return false
    const next = this.#nextEvent()
    if (this.runActionDueBefore(next)) return true
    if (next === null) return false
    next.side.session.advance(next.time)
    this.#record(next.side)
    return true
  }

  interrupt(action: Action): void {
    this.scriptEnd ??= this.last.time
    for (const side of this.#sides) {
      side.session.interrupt(action)
      this.#record(side)
    }
  }

  takeFlights(): Flight[] {
    return this.#sides.flatMap(({ protocol, session }, side) => {
      return session.takeFlights().map((flight) => ({
        ...flight,
        id: combinedFlightId(flight.id, side),
        from: `${protocol}/${flight.from}`,
        to: `${protocol}/${flight.to}`,
      }))
    })
  }

  /** Returns the next event of the current script line, from either cluster. */
  #nextEvent(): (NextEvent & { readonly side: Side }) | null {
    const events = this.#sides.flatMap((side) => {
      const event = side.session.peek()
      return event === null ? [] : [{ ...event, side }]
    })
    const line = Math.min(...events.map((event) => event.line))
    if (line > this.#scriptLine) {
      this.#scriptLine = line
      this.#earliestTime = this.last.time + commandPauseMs
    }
    if (line === Number.POSITIVE_INFINITY) this.scriptEnd ??= this.last.time
    const [first] = events
      .filter((event) => event.line === line)
      .map((event) => ({ ...event, time: Math.max(event.time, this.#earliestTime) }))
      .sort((one, other) => one.time - other.time)
    return first ?? null
  }

  /** Adds the last moment of one cluster to the common recording. */
  #record({ protocol, session }: Side): void {
    const { time, what, arrived, news, breach } = session.last
    const before = this.last.servers
    const state = this.#combinedState()
    const isAlpo = protocol === 'alpo'
    const side = isAlpo ? 0 : 1
    const own = news
      .filter((one) => this.#isFirstOccurrence(one))
      .map((one) => labelWithProtocol(one, protocol))
    this.moments.push({
      ...state,
      time: Math.max(time, Math.round((this.last.time + 0.001) * 1000) / 1000),
      what: `${isAlpo ? 'ALPO' : 'Raft'}: ${what}`,
      arrived: arrived === null ? null : combinedFlightId(arrived, side),
      news: [...own, ...(isAlpo ? this.#checkGuarantees(session, before, state.servers) : [])],
      chapter: this.chapterAfter(own),
      breach,
    })
  }

  /** Filters out duplicate story lines: both clusters report each comment of the script. */
  #isFirstOccurrence({ weight, text }: News): boolean {
    if (weight !== 'chapter') return true
    const isNew = text !== this.#lastChapter
    this.#lastChapter = text
    return isNew
  }

  /** Returns story lines for the guarantees that ALPO has just broken. */
  #checkGuarantees(
    session: ClusterRun,
    before: Moment['servers'],
    after: Moment['servers'],
  ): News[] {
    const own = (servers: Moment['servers']) => servers.slice(0, servers.length / 2)
    const found = this.#guarantees.check(own(before), own(after))
    const stuck = session.isStuck ? noWinnerBreach : null
    return [found, stuck].flatMap((breach) => {
      if (breach === null || this.#brokenGuarantees.has(breach.guarantee)) return []
      this.#brokenGuarantees.add(breach.guarantee)
      return [newsOf(breach)]
    })
  }

  #combinedState(): Pick<Moment, 'servers' | 'inFlight' | 'cut'> {
    const all = this.#sides.map(({ protocol, session: { last } }, side) => ({
      servers: last.servers.map((server) => withProtocol(server, protocol)),
      inFlight: last.inFlight.map((id) => combinedFlightId(id, side)),
      cut: last.cut.map((link) => link.replace(/[^→]+/g, `${protocol}/$&`)),
    }))
    return {
      servers: all.flatMap(({ servers }) => servers),
      inFlight: all.flatMap(({ inFlight }) => inFlight),
      cut: all.flatMap(({ cut }) => cut),
    }
  }
}

const noWinnerBreach: Breach = {
  guarantee: 'Progress',
  text: 'None of the running servers can win an election.',
  servers: [],
  index: null,
}

function newsOf({ guarantee, text, servers, index }: Breach): News {
  const kind = { weight: 'headline', label: 'broken', protocol: 'alpo' } as const
  return news(`${guarantee} is broken: ${text}`, { servers, index, ...kind })
}

/** Maps a message's id in one cluster to a unique id in the combined recording. */
function combinedFlightId(id: number, side: number): number {
  return 2 * id + side
}

/** Labels a story line with its protocol. The rules of ALPO get the prefix `alpo-`. */
function labelWithProtocol(news: News, protocol: Protocol): News {
  if (news.weight === 'chapter') return news
  const rule = protocol === 'alpo' && news.rule !== null ? `alpo-${news.rule}` : news.rule
  return { ...news, protocol, rule, servers: news.servers.map((id) => `${protocol}/${id}`) }
}

/** A cache, so that the same view of a server always maps to the same object. */
const prefixedViews = new WeakMap<ServerView, ServerView>()

function withProtocol(server: ServerView, protocol: Protocol): ServerView {
  const known = prefixedViews.get(server)
  if (known !== undefined) return known
  const inProtocol = (id: string): string => `${protocol}/${id}`
  const view = {
    ...server,
    id: inProtocol(server.id),
    votes: server.votes.map(inProtocol),
    peers: server.peers.map((peer) => ({ ...peer, id: inProtocol(peer.id) })),
  }
  prefixedViews.set(server, view)
  return view
}
