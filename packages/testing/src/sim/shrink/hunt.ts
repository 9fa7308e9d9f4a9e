/**
 * Searches for a short scenario that violates a guarantee. It draws random commands for the real
 * driver and core, where every message, save and timeout waits for a command. A failure in the main
 * simulation has a million events, but can usually be reproduced by a scenario of a dozen lines.
 */
import { Random } from 'kontiki/internal/base/random.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { Protocol } from '../scenario/scenario.ts'
import type { Observe } from '../scenario/transcript.ts'
import { type BrokenScenario, LineRunner, shrink } from './shrink.ts'

export interface HuntOptions {
  readonly servers: number
  /** Number of servers that imitate another implementation, with only the basic messages. */
  readonly foreign: number
  /** Maximum number of scenarios, and of lines in each. */
  readonly playsMax: number
  readonly linesMax: number
  /** The guarantee to violate; null accepts any. */
  readonly invariant: string | null
  readonly observe?: Observe
  readonly protocol: Protocol
}

export const defaultHunt: HuntOptions = {
  servers: 3,
  foreign: 0,
  playsMax: 3000,
  linesMax: 400,
  invariant: null,
  protocol: 'raft',
}

/**
 * Returns the first scenario that violates the guarantee, shortened; null if none does.
 *
 * @example
 * ```ts
 * const broken = hunt(1, { ...defaultHunt, servers: 5 })
 * if (broken !== null) console.log(writeScenario(broken))
 * ```
 */
export function hunt(seed: number, options: HuntOptions): BrokenScenario | null {
  const ids = Array.from({ length: options.servers }, (_, i) => String(i + 1))
  const random = new Random(`${seed}/plays`)
  for (let i = 0; i < options.playsMax; i++) {
    const performed = drawScenario(random, ids, options)
    if (performed.breach === null) continue
    if (options.invariant !== null && performed.breach.invariant !== options.invariant) continue
    return shrink({ ids, performed }, options.observe, options)
  }
  return null
}

type RandomArguments = Record<'server' | 'link' | 'command', () => string>

/** A kind of command with its relative frequency. */
interface WeightedCommand {
  readonly weight: number
  readonly line: (dice: RandomArguments) => string
}

const restartCommand: WeightedCommand = { weight: 6, line: (dice) => `restart ${dice.server()}` }

const weightedCommands: readonly WeightedCommand[] = [
  { weight: 40, line: (dice) => `deliver ${dice.link()} #1` },
  { weight: 10, line: (dice) => `deliver ${dice.link()} last` },
  { weight: 12, line: (dice) => `deliver ${dice.link()}` },
  { weight: 12, line: (dice) => `deliver to ${dice.server()}` },
  { weight: 8, line: (dice) => `drop ${dice.link()}` },
  { weight: 6, line: (dice) => `timeout ${dice.server()}` },
  { weight: 10, line: (dice) => `heartbeat ${dice.server()}` },
  { weight: 12, line: (dice) => `propose ${dice.server()} "${dice.command()}"` },
  { weight: 2, line: (dice) => `crash ${dice.server()}` },
  restartCommand,
  { weight: 1, line: (dice) => `disk ${dice.server()} holds` },
  { weight: 1, line: (dice) => `disk ${dice.server()} saves` },
  { weight: 6, line: (dice) => `save ${dice.server()}` },
]

/**
 * The `repeat` command. Not used with servers of another implementation: their responses have no
 * request id, so a duplicate would be counted wrongly; see course-peer.ts.
 */
const repeatCommand: WeightedCommand = { weight: 8, line: (dice) => `repeat ${dice.link()} #1` }

function drawScenario(
  random: Random,
  ids: readonly ServerId[],
  options: HuntOptions,
): LineRunner['performed'] {
  const player = new LineRunner(ids, options.observe, options)
  if (options.foreign > 0) player.line(`foreign ${ids.slice(-options.foreign).join(' ')}`)
  // Small messages, sent one at a time, reveal bugs that larger batches hide.
  if (random.chance(0.5)) player.line('options appendEntriesBytesMax=1')
  if (random.chance(0.3)) player.line('options inflightMessagesMax=1')
  const dice = randomArguments(random, ids)
  const known = options.foreign > 0 ? weightedCommands : [...weightedCommands, repeatCommand]
  // The ALPO protocol forgets votes in a restart. Half the runs skip restarts to find other bugs.
  const mayRestart = options.protocol !== 'alpo' || random.chance(0.5)
  const all = mayRestart ? known : known.filter((verb) => verb !== restartCommand)
  const weights = all.map(({ weight }) => (random.chance(0.15) ? 0 : weight * random.float()))
  const lines = random.integer(20, options.linesMax)
  for (let i = 0; i < lines && player.performed.breach === null; i++) {
    const verb = all[pickWeighted(random, weights)]
    if (verb !== undefined) player.line(verb.line(dice))
  }
  return player.performed
}

function pickWeighted(random: Random, weights: readonly number[]): number {
  let left = random.float() * weights.reduce((sum, weight) => sum + weight, 0)
  return weights.findIndex((weight) => {
    left -= weight
    return left < 0
  })
}

function randomArguments(random: Random, ids: readonly ServerId[]): RandomArguments {
  let commands = 0
  return {
    server: () => random.pick(ids),
    link: () => {
      const from = random.pick(ids)
      return `${from}→${random.pick(ids.filter((id) => id !== from))}`
    },
    command: () => `c${++commands}`,
  }
}
