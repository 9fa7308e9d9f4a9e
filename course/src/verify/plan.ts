/**
 * The plan of a verification run, derived from its seed: the commands of each client, their
 * servers, and the outages. The timing on the machine is not part of the seed, so a seed repeats a
 * plan, not a run. This file is pure.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'

/** One `raftclient` process, which sends these commands to this server and exits. */
export interface Sitting {
  /** The position in the list of servers, from 0. */
  readonly server: number
  readonly commands: readonly string[]
}

/** The outage of one server: suspended and resumed, or killed and restarted. */
export interface Outage {
  readonly kind: 'suspend' | 'kill'
  /** The server that is the leader at that time, or a server of the list. */
  readonly victim: 'leader' | number
  /** Time since the start of the previous outage. */
  readonly afterMs: number
  readonly downMs: number
}

export interface VerifyPlan {
  /** For each client, its processes in order. */
  readonly clients: readonly (readonly Sitting[])[]
  /** Number of commands whose name occurs only once. */
  readonly uniqueCommands: number
  /** Outages without end. The run uses as many as its time allows. */
  readonly outages: Iterable<Outage>
}

interface PlanSize {
  readonly seed: string
  readonly servers: number
  readonly clients: number
  readonly commands: number
}

/** Processes per client: enough to use several servers. Each process takes time to start. */
const sittingsPerClient = 6

/**
 * Share of commands with a unique name. These reveal a wrong order and losses; the others cannot.
 */
const uniqueShare = 0.25

/**
 * Share of outages that hit the leader. Its loss is the hardest test, and a random server rarely
 * leads.
 */
const leaderShare = 0.4

/** Returns how many servers may be down while the others are still a majority. */
export function minorityOf(servers: number): number {
  return Math.floor((servers - 1) / 2)
}

export function planFor(size: PlanSize): VerifyPlan {
  const random = new Random(`verify/${size.seed}`)
  const words = commandWords(random.fork('words'))
  const commandRandom = random.fork('commands')
  const sittingRandom = random.fork('sittings')
  let uniqueCommands = 0
  const nextCommand = (): string => {
    if (!commandRandom.chance(uniqueShare)) return commandRandom.pick(words)
    uniqueCommands += 1
    return `only-${uniqueCommands}`
  }
  const clients = sharesOf(size.commands, size.clients).map((share) =>
    sittings(sittingRandom, share, size.servers, nextCommand),
  )
  const outageSeed = random.uint32()
  return {
    clients,
    uniqueCommands,
    outages: { [Symbol.iterator]: () => outages(new Random(outageSeed), size.servers) },
  }
}

/** Divides `total` into `parts` whole numbers that differ by at most one. */
function sharesOf(total: number, parts: number): number[] {
  assert(parts > 0, 'there is at least one part')
  return Array.from(
    { length: parts },
    (_, i) => Math.floor((total * (i + 1)) / parts) - Math.floor((total * i) / parts),
  )
}

function sittings(
  random: Random,
  commands: number,
  servers: number,
  nextCommand: () => string,
): Sitting[] {
  const usual = Math.ceil(commands / sittingsPerClient)
  const result: Sitting[] = []
  let left = commands
  while (left > 0) {
    const length = Math.min(left, random.integer(Math.ceil(usual / 2), Math.ceil(usual * 1.5)))
    result.push({
      server: random.integer(0, servers - 1),
      commands: Array.from({ length }, nextCommand),
    })
    left -= length
  }
  return result
}

const letters = 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_'

/** Maximum length of a random name. A few of these fill a datagram, so that entries are split. */
const wordLengthMax = 300

/**
 * Returns names that are sent repeatedly: some that are difficult to parse, and random ones, mostly
 * short. None is `exit`, which would end the client.
 */
function commandWords(random: Random): string[] {
  const awkward = ['-', '_', '0', '--', '-1', 'log', 'print', 'suspend', 'null', '007', 'x', 'X']
  const drawn = Array.from({ length: 20 }, () => {
    const length = random.chance(0.8) ? random.integer(2, 12) : random.integer(13, wordLengthMax)
    // The first letter distinguishes a random name from `exit` and from the unique names.
    return `w${Array.from({ length }, () => random.pick([...letters])).join('')}`
  })
  return [...awkward, ...drawn]
}

function* outages(random: Random, servers: number): Generator<Outage> {
  for (;;) {
    // Both kinds within every two outages, so that even a short run has both.
    for (const kind of random.shuffle(['suspend', 'kill'] as const)) {
      yield {
        kind,
        victim: random.chance(leaderShare) ? 'leader' : random.integer(0, servers - 1),
        afterMs: random.integer(50, 600),
        // From less than an election timeout to several elections.
        downMs: random.integer(100, 1500),
      }
    }
  }
}
