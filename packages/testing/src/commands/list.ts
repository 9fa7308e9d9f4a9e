/** The commands that test Raft and state machines: simulations, scenarios and histories. */
import { type CommandGroup, main } from '@kontiki/server/internal/kontiki.js'

export const testingCommands: CommandGroup = {
  heading: 'Tests:',
  commands: [
    {
      name: 'check',
      summary: 'check whether recorded histories are linearizable',
      load: async () => (await import('./check.ts')).checkCommand(),
    },
    {
      name: 'sim',
      summary: 'simulate clusters with every kind of failure',
      load: async () => (await import('./sim.ts')).simCommand(),
    },
    {
      name: 'scenario',
      summary: 'run a scenario file: a few servers, step by step',
      load: async () => (await import('./scenario.ts')).scenarioCommand(),
    },
    {
      name: 'explore',
      summary: 'search every state that a small cluster can reach',
      load: async () => (await import('./explore.ts')).exploreCommand(),
    },
    {
      name: 'torture',
      summary: 'kill and disconnect real servers, and check all answers to clients',
      load: async () => (await import('../torture/index.ts')).tortureCommand(),
    },
    {
      name: 'maelstrom',
      summary: "run a node for Maelstrom's lin-kv workload",
      load: async () => (await import('./maelstrom.ts')).maelstromCommand(),
    },
  ],
}

/** The program `kontiki-testing`. */
export async function runTesting(args: readonly string[]): Promise<void> {
  await main(args, [testingCommands], 'kontiki-testing')
}
