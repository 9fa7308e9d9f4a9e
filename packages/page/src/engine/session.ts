/**
 * Runs a simulated cluster event by event and records what it looks like after each of them. A run
 * depends only on its plan, so the same plan gives the same moments on every machine. To act in the
 * past, the page starts a new session, which repeats the run up to that time.
 *
 * A run begins with a script, in the language of docs/internals/scenarios.md. During the script,
 * the servers' clocks stand still and messages arrive when the script delivers them. After its last
 * line, or the first action of the user, the cluster runs by itself.
 */

import type {
  Datagram,
  RoutedMessage,
  SetupCommand,
} from '@kontiki/testing/internal/sim/portable.js'
import {
  type ActionCommand,
  type Command,
  isSetup,
  parseScenario,
  type Step,
} from '@kontiki/testing/internal/sim/portable.js'
import { Random } from 'kontiki/internal/base/random.js'
import { AlpoSubject } from './alpo-cluster.ts'
import { Guarantees, SplitVotes } from './guarantees.ts'
import { RaftSubject } from './raft-cluster.ts'
import { type NextEvent, RecordedRun } from './recorded-run.ts'
import {
  type Breach,
  type Flight,
  isLeading,
  type News,
  nameOf,
  type Protocol,
  type ServerView,
} from './recording.ts'
import { type Cause, describeEvent, news, type StoryMessage } from './story.ts'
import type { Subject } from './subject.ts'

/** All inputs of a simulated run. The same plan always gives the same run. */
export interface Plan {
  readonly script: string
  readonly seed: number
  /** The name of the deliberate bug (mutant) that the code runs with; null for correct Raft. */
  readonly mistake: string | null
  /** What the user did, in order. */
  readonly actions: readonly Action[]
  /** Whether the script continues after its last line until a server leads. */
  readonly awaitsLeader?: boolean
}

/** A user's action: scenario commands, such as `crash 1`, and the time at which they run. */
export interface Action {
  readonly time: number
  readonly text: string
  /**
   * Marks an action from a link in the first format: see ui/lesson/address.ts. Before such an
   * action, the time since the last event passes twice on the servers' clocks.
   */
  readonly repeatsPause?: boolean
}

/** An event that happens next, unless the user acts before it. */
interface PlannedEvent extends NextEvent {
  /** The script line that the event belongs to; Infinity once the script has ended. */
  readonly line: number
  readonly what: string
  readonly cause: Cause
  readonly run: () => void
}

/** Rounds a time to whole microseconds, so that a shared URL reproduces it exactly. */
function roundToMicroseconds(time: number): number {
  return Math.round(time * 1000) / 1000
}

/** How long the network and a disk take, in milliseconds. */
const [networkMinMs, networkMaxMs] = [8, 13]
const [diskMinMs, diskMaxMs] = [1, 3]

/** The time between two commands of a script. There is no such pause after a `run` command. */
export const commandPauseMs = 8

/** How long a script waits for a leader after its last line. */
const leaderWaitMaxMs = 3000

/** A message in flight. */
type SentMessage = Datagram<RoutedMessage>

export class ClusterRun extends RecordedRun {
  plan: Plan
  /** The script's expectations that failed. A deliberate bug can make them fail. */
  readonly failedExpectations: string[] = []
  readonly flights: Flight[] = []
  readonly #protocol: Protocol
  readonly #subject: Subject
  readonly #cluster: Subject['cluster']
  /** The checker of Figure 3.2; null for ALPO, whose run continues after a violation. */
  readonly #guarantees: Guarantees | null
  /** Set only with a deliberate bug: with the right rules, split votes show the chosen timeouts. */
  readonly #splitVotes: SplitVotes | null
  readonly #random: Random
  #now = 0
  /** Whether clocks and messages advance on their own, instead of under the script's control. */
  #isFreeRunning = false
  #events: Iterator<PlannedEvent, void>
  #nextEvent: PlannedEvent | null = null
  #nextPauseMs = commandPauseMs
  readonly #flightIds = new Map<SentMessage, number>()
  /** The message that is being delivered. */
  #messageInDelivery: RoutedMessage | null = null
  readonly #saveDueTimes = new Map<string, number>()
  #changedFlights = new Set<number>()
  #cutLinks: readonly string[] = []

  constructor(plan: Plan, protocol: Protocol = 'raft') {
    super()
    this.plan = plan
    this.#protocol = protocol
    selectMistake(plan.mistake)
    const script = readScript(plan.script, protocol)
    const seed = { kind: 'seed', seed: String(plan.seed) } as const
    const setup: SetupCommand[] = [seed, ...script.openingCommands.filter(isSetup)]
    // With a deliberate bug, the core's assertions would end the run before any harm is visible.
    const isVerified = plan.mistake === null
    this.#subject =
      protocol === 'raft' ? new RaftSubject(setup, isVerified) : new AlpoSubject(setup)
    this.#cluster = this.#subject.cluster
    this.#cluster.transcript.isBrief = true
    for (const command of script.openingCommands) if (!isSetup(command)) this.#cluster.act(command)
    this.#random = new Random(`${plan.seed}/page`)
    this.#guarantees = protocol === 'raft' ? new Guarantees() : null
    this.#splitVotes = plan.mistake === null ? null : new SplitVotes()
    this.#events = this.#playScript(script.parts)
    this.#record(0, 'The run begins', [], () => [])
  }

  /** Whether the cluster can never make progress again. */
  get isStuck(): boolean {
    return this.#cluster.stuck !== null
  }

  /** The next event, unless the user acts before it; null if there is none. */
  peek(): Pick<PlannedEvent, 'time' | 'line' | 'chapter'> | null {
    if (this.isOver) return null
    selectMistake(this.plan.mistake)
    this.#nextEvent ??= this.#events.next().value ?? null
    return this.#nextEvent
  }

  /** Runs the next event, but not before the time `earliest`. Returns false if there is none. */
  advance(earliest = 0): boolean {
    if (this.isOver) return false
    this.peek()
    const event = this.#nextEvent
    if (this.runActionDueBefore(event)) return true
    if (event === null) return false
    this.#nextEvent = null
    const chapter = event.chapter === null ? [] : [news(event.chapter, { weight: 'chapter' })]
    this.#record(Math.max(event.time, earliest), event.what, chapter, () => {
      event.run()
      return [event.cause]
    })
    return true
  }

  takeFlights(): Flight[] {
    const changed = [...this.#changedFlights].map((id) => this.flights[id] as Flight)
    this.#changedFlights = new Set()
    return changed
  }

  interrupt({ time, text, repeatsPause = false }: Action): void {
    const { ids } = this.#cluster
    const at = this.#afterLastEvent(time)
    if (this.#isFreeRunning && repeatsPause) this.#advanceClocks(at)
    // A user's action ends the script, and discards the script's next event.
    this.#endScript()
    this.#nextEvent = null
    this.#events = this.#unscriptedEvents()
    const commands = parseAction(text, ids)
      .filter((step) => appliesToProtocol(step, this.#protocol))
      .flatMap((step) => step.commands)
      .filter(isAction)
    this.#record(at, commands.length === 0 ? 'no change' : text, [], () => {
      for (const command of commands) this.#runCommand(command)
      return [{ kind: 'commands', commands, isByUser: true }]
    })
  }

  /** Returns `time`, or just after the last event if that is later. */
  #afterLastEvent(time: number): number {
    return roundToMicroseconds(Math.max(time, this.#now + 0.001))
  }

  *#playScript(parts: readonly ScriptStep[]): Generator<PlannedEvent, void> {
    let comment: string | null = null
    for (const { commands, chapter, startsParagraph, line } of parts) {
      // Reset the message counts, because expectations count only within their paragraph.
      if (startsParagraph) this.#cluster.network.countAnew()
      // A heading waits for the next event of its paragraph, since an expectation has none.
      comment = chapter ?? (startsParagraph ? null : comment)
      for (const event of this.#playStep(commands)) {
        yield { ...event, chapter: comment, line }
        comment = null
      }
    }
    if (this.plan.awaitsLeader === true) yield* this.#runUntilLeader()
    this.#endScript()
    yield* this.#unscriptedEvents()
  }

  #endScript(): void {
    this.scriptEnd ??= this.#now
    this.#startFreeRun()
    this.#subject.resumePausedDisks()
  }

  *#runUntilLeader(): Generator<PlannedEvent, void> {
    const end = this.#now + leaderWaitMaxMs
    this.#startFreeRun()
    while (this.#now < end && !this.last.servers.some(isLeading)) {
      const event = this.#earliestEvent()
      if (event === null) return
      yield event
    }
  }

  *#playStep(commands: readonly ActionCommand[]): Generator<PlannedEvent, void> {
    const [command] = commands
    if (command === undefined) return
    if (commands.length > 1) yield this.#planCommands(commands)
    else if (command.kind === 'deliver') yield* this.#deliver(command)
    else if (command.kind === 'run') yield* this.#runFor(command.duration)
    else if (command.kind === 'expect') this.#expect(command)
    else if (command.kind !== 'show') yield this.#planCommands(commands)
  }

  /** Plans several commands as one event. */
  #planCommands(commands: readonly ActionCommand[]): PlannedEvent {
    const time = this.#afterLastEvent(this.#now + this.#nextPauseMs)
    this.#nextPauseMs = commandPauseMs
    const all = (): void => {
      for (const command of commands) this.#runCommand(command)
    }
    return {
      time,
      line: 0,
      what: commands.map(({ kind }) => kind).join(' and '),
      cause: { kind: 'commands', commands },
      chapter: null,
      run: () => (commands.length === 1 ? all() : this.#cluster.together(all)),
    }
  }

  *#deliver({
    which,
    rounds,
  }: Extract<Command, { kind: 'deliver' }>): Generator<PlannedEvent, void> {
    const { network } = this.#cluster
    // A script for a deliberate bug may name messages that the correct code never sends.
    if (network.matching(which).length === 0) return
    const deliveries = network.oneByOne(which, rounds)
    let next = deliveries.next()
    while (next.done !== true) {
      const due = this.flights[this.#flightIds.get(next.value) ?? -1]?.dueAt ?? 0
      yield this.#planArrival(next.value, Math.max(due, this.#now + 1), () => {
        next = deliveries.next()
      })
    }
  }

  *#runFor(duration: number): Generator<PlannedEvent, void> {
    const end = this.#now + duration
    this.#startFreeRun()
    // The last moment is drawn until the next event, so its timers must count down.
    const servers = this.#cluster.ids.map((id) => this.#subject.viewOf(id, this.#now, true))
    this.moments[this.moments.length - 1] = { ...this.last, servers }
    for (const event of this.#unscriptedEvents()) {
      if (event.time > end) break
      yield event
    }
    // The end is an event, so that the user can still act in the time before it.
    const stop = (): void => {
      this.#nextPauseMs = 0
      this.#isFreeRunning = false
      this.#subject.endDiskDelays()
    }
    const cause = { kind: 'commands', commands: [] } as const
    yield this.#unscriptedEvent(this.#afterLastEvent(end), 'Time has passed', cause, stop)
  }

  /** Checks an expectation of the script. A failure is recorded, and does not end the run. */
  #expect(command: ActionCommand): void {
    try {
      this.#cluster.act(command)
    } catch (error) {
      this.failedExpectations.push(String(error))
    }
  }

  /** Starts the servers' clocks, and gives disk writes a delay. */
  #startFreeRun(): void {
    this.#isFreeRunning = true
    this.#subject.startDiskDelays()
  }

  *#unscriptedEvents(): Generator<PlannedEvent, void> {
    for (let event = this.#earliestEvent(); event !== null; event = this.#earliestEvent())
      yield event
  }

  /** Returns the earliest pending event: a message's arrival, a disk write or a timer. */
  #earliestEvent(): PlannedEvent | null {
    const { network, ids } = this.#cluster
    let time = Number.POSITIVE_INFINITY
    let plan: ((at: number) => PlannedEvent) | null = null
    for (const datagram of network.datagrams) {
      const due = this.flights[this.#flightIds.get(datagram) ?? -1]?.dueAt ?? this.#now
      if (due >= time || network.isHeld(datagram)) continue
      time = due
      plan = (at) => this.#planArrival(datagram, at, () => this.#receive(datagram))
    }
    for (const id of ids) {
      const { isDown, roleName, clock } = this.#cluster.server(id)
      if (isDown) continue
      const saved = this.#subject.isSaving(id) ? this.#saveDueTime(id) : Number.POSITIVE_INFINITY
      if (saved < time) {
        time = saved
        plan = (at) => this.#planSave(id, at)
      }
      const rings = this.#now + (clock.deadline ?? Number.POSITIVE_INFINITY) - clock.now()
      if (rings < time && roleName !== 'suspended') {
        time = rings
        plan = (at) => this.#planTimeout(id, at)
      }
    }
    return plan === null ? null : plan(this.#afterLastEvent(time))
  }

  #saveDueTime(id: string): number {
    const due = this.#saveDueTimes.get(id) ?? this.#now + this.#random.between(diskMinMs, diskMaxMs)
    this.#saveDueTimes.set(id, due)
    return due
  }

  #planArrival({ message }: SentMessage, time: number, run: () => void): PlannedEvent {
    const kind = message.kind.replace(/^./, (letter) => letter.toUpperCase())
    const [to, from] = [nameOf(message.to), nameOf(message.from)]
    return {
      time: this.#afterLastEvent(time),
      line: Number.POSITIVE_INFINITY,
      what: `${to} receives ${kind} from ${from}`,
      cause: { kind: 'message', message: this.#subject.describe(message, null).asRaft },
      chapter: null,
      run: () => {
        this.#messageInDelivery = message
        run()
      },
    }
  }

  #receive(datagram: SentMessage): void {
    const { network } = this.#cluster
    if (network.isCut(datagram.from, datagram.to)) network.remove(datagram)
    else network.deliverOne(datagram)
  }

  #planSave(id: string, time: number): PlannedEvent {
    const run = (): void => {
      this.#saveDueTimes.delete(id)
      this.#subject.save(id)
    }
    const what = `${nameOf(id)} has written to its disk`
    return this.#unscriptedEvent(time, what, { kind: 'disk', id }, run)
  }

  #planTimeout(id: string, time: number): PlannedEvent {
    const run = (): void => {
      const { clock } = this.#cluster.server(id)
      // Advance the clock to the deadline, because the rounded time may be slightly too early.
      this.#cluster.setClock(id, Math.max(clock.now(), clock.deadline ?? 0))
      this.#cluster.wake(id)
    }
    const what = `A timer of ${nameOf(id)} ends`
    return this.#unscriptedEvent(time, what, { kind: 'timer', id }, run)
  }

  #unscriptedEvent(time: number, what: string, cause: Cause, run: () => void): PlannedEvent {
    return { time, line: Number.POSITIVE_INFINITY, what, cause, chapter: null, run }
  }

  #advanceClocks(time: number): void {
    for (const id of this.#cluster.ids) {
      const { clock } = this.#cluster.server(id)
      this.#cluster.setClock(id, clock.now() + Math.max(0, time - this.#now))
    }
  }

  #runCommand(command: ActionCommand): void {
    this.#cluster.act(command)
    this.#cutLinks = this.#findCutLinks()
    // Messages on a cut link are lost, unless the script has held them back.
    const { network } = this.#cluster
    for (const datagram of network.datagrams) {
      const { from, to, isHeld } = datagram
      if (!isHeld && network.isCut(from, to)) network.remove(datagram)
    }
  }

  /** Runs an event and records the state after it. `run` returns what caused the changes. */
  #record(time: number, what: string, chapter: readonly News[], run: () => readonly Cause[]): void {
    if (this.#isFreeRunning && time > this.#now) this.#advanceClocks(time)
    this.#now = time
    this.#messageInDelivery = null
    const before = this.moments.at(-1)?.servers ?? []
    let breach: Breach | null = null
    let causes: readonly Cause[] = []
    let summary = what
    try {
      causes = run()
    } catch (error) {
      breach = breachOf(error)
      if (breach === null) summary = `Not possible now: ${what}`
    }
    const arrived = this.#deliveredFlightId(causes)
    const sent = this.#trackFlights()
    const servers = this.#cluster.ids.map((id) =>
      this.#subject.viewOf(id, time, this.#isFreeRunning),
    )
    const news = causes.flatMap((cause) => describeEvent({ cause, before, after: servers, sent }))
    this.moments.push({
      time,
      // For a command, show the story's sentence, which is clearer than the command's name.
      what: causes[0]?.kind === 'commands' ? (news[0]?.text ?? summary) : summary,
      servers,
      arrived,
      inFlight: this.#cluster.network.datagrams.map((one) => this.#flightIds.get(one) as number),
      cut: this.#cutLinks,
      news: [...chapter, ...news],
      chapter: this.chapterAfter(chapter),
      breach: breach ?? this.#checkGuarantees(before, servers, causes),
    })
    if (this.#isFreeRunning) this.#cluster.network.countAnew()
    this.#cluster.transcript.take()
  }

  #checkGuarantees(
    before: readonly ServerView[],
    after: readonly ServerView[],
    [cause]: readonly Cause[],
  ): Breach | null {
    const breach = this.#guarantees?.check(before, after) ?? null
    if (breach !== null || this.#splitVotes === null) return breach
    const { network } = this.#cluster
    const isDisturbed =
      cause?.kind === 'commands' ||
      this.#cutLinks.length > 0 ||
      network.datagrams.some((one) => network.isHeld(one))
    return this.#splitVotes.check(after, isDisturbed)
  }

  /** The id of the message that caused an event. Called before {@link #trackFlights} forgets it. */
  #deliveredFlightId([cause]: readonly Cause[]): number | null {
    if (cause?.kind !== 'message') return null
    const last = this.#cluster.network.delivered.at(-1)
    return last === undefined ? null : (this.#flightIds.get(last) ?? null)
  }

  #findCutLinks(): readonly string[] {
    const { ids, network } = this.#cluster
    return ids.flatMap((from) =>
      ids.filter((to) => to !== from && network.isCut(from, to)).map((to) => `${from}→${to}`),
    )
  }

  /** Updates the records of the messages in flight. Returns the newly sent messages. */
  #trackFlights(): StoryMessage[] {
    const { network } = this.#cluster
    const present = new Set(network.datagrams)
    const gone = [...this.#flightIds].filter(([datagram]) => !present.has(datagram))
    const sent: StoryMessage[] = []
    for (const datagram of network.datagrams) {
      if (this.#flightIds.has(datagram)) continue
      // Holding or releasing a message creates a new datagram object, which keeps the old id.
      const at = gone.findIndex(([one]) => {
        return one.message === datagram.message && !network.delivered.includes(one)
      })
      const [known] = at < 0 ? [] : gone.splice(at, 1)
      if (known !== undefined) {
        this.#flightIds.delete(known[0])
        this.#flightIds.set(datagram, known[1])
        continue
      }
      sent.push(this.#recordSent(datagram))
    }
    for (const [datagram, id] of gone) this.#endFlight(datagram, id)
    return sent
  }

  /** Records a message that was just sent. */
  #recordSent(datagram: SentMessage): StoryMessage {
    const { from, to, message } = datagram
    const id = this.flights.length
    const delay = this.#random.between(networkMinMs, networkMaxMs)
    const described = this.#subject.describe(message, this.#messageInDelivery)
    const { asRaft, text, term, isRequest, isLoaded } = described
    const kind = isRequest ? 'request' : 'answer'
    const times = {
      sentAt: this.#now,
      dueAt: roundToMicroseconds(this.#now + delay),
      endedAt: null,
    }
    this.flights.push({ id, from, to, kind, isLoaded, term, text, ...times, isLost: false })
    this.#changedFlights.add(id)
    this.#flightIds.set(datagram, id)
    return asRaft
  }

  #endFlight(datagram: SentMessage, id: number): void {
    const { isDown, roleName } = this.#cluster.server(datagram.to)
    const isGone = isDown || roleName === 'suspended'
    const isLost = isGone || !this.#cluster.network.delivered.includes(datagram)
    this.#flightIds.delete(datagram)
    this.flights[id] = { ...(this.flights[id] as Flight), endedAt: this.#now, isLost }
    this.#changedFlights.add(id)
  }
}

/**
 * Selects the deliberate bug that the code has from now on. The build includes both versions of
 * each rule, and the wrong version runs if its name is set here: see vite/repository.ts.
 */
function selectMistake(name: string | null): void {
  Object.assign(globalThis, { kontikiMistake: name })
}

/**
 * Converts a failed assertion of the core or a driver to a breach. Returns null for a command
 * that is impossible now, such as stopping a server that is down.
 */
function breachOf(error: unknown): Breach | null {
  if (error instanceof Error && 'code' in error && error.code === 'IMPOSSIBLE') return null
  const text = error instanceof Error ? error.message : String(error)
  return { guarantee: 'An assertion of the code', text, servers: [], index: null }
}

/** The commands of one step of a script, and the comment above them. */
interface ScriptStep {
  readonly commands: readonly ActionCommand[]
  readonly chapter: string | null
  /** Whether a paragraph of the script begins here. */
  readonly startsParagraph: boolean
  readonly line: number
}

interface Script {
  /** The commands that set up the cluster, including its initial leader. */
  readonly openingCommands: readonly Command[]
  readonly parts: readonly ScriptStep[]
}

function appliesToProtocol({ only }: Step, protocol: Protocol): boolean {
  return only === null || only === protocol
}

function readScript(text: string, protocol: Protocol): Script {
  const lines = text.split('\n')
  const { blocks } = parseScenario(text)
  const own = blocks
    .flatMap((block) => block.steps)
    .filter((one) => appliesToProtocol(one, protocol))
  const firsts = new Set(blocks.map((block) => block.steps[0]))
  const first = own.findIndex(({ commands }) => !commands.every(isOpeningCommand))
  const split = first < 0 ? own.length : first
  let usedLines = own[split - 1]?.line ?? 0
  const parts = own.slice(split).map((step) => {
    const { line, commands } = step
    const chapter = commentAbove(lines, line, usedLines)
    usedLines = Math.max(usedLines, line)
    return { commands: commands.filter(isAction), chapter, startsParagraph: firsts.has(step), line }
  })
  return { openingCommands: own.slice(0, split).flatMap(({ commands }) => commands), parts }
}

function isOpeningCommand(command: Command): boolean {
  return isSetup(command) || command.kind === 'leader'
}

function isAction(command: Command): command is ActionCommand {
  return !isSetup(command)
}

/** The comment between two lines of a script, as one text; null if there is none. */
function commentAbove(lines: readonly string[], line: number, usedLines: number): string | null {
  const comments = lines.slice(usedLines, line - 1).filter((one) => one.startsWith('#'))
  return comments.length === 0 ? null : comments.map((one) => one.slice(1).trim()).join(' ')
}

function parseAction(text: string, ids: readonly string[]): readonly Step[] {
  const { blocks } = parseScenario(`protocol alpo raft\nservers ${ids.join(' ')}\n${text}`)
  return blocks.flatMap((block) => block.steps).slice(1)
}
