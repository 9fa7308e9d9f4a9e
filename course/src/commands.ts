/** The program `kontiki`: it adds the tour and the course project to the other commands. */
import { type CommandGroup, main, serverCommands } from '@kontiki/server/internal/kontiki.js'
import { testingCommands } from '@kontiki/testing/internal/commands/list.js'

export const tourCommands: CommandGroup = {
  heading: 'To begin:',
  commands: [
    {
      name: 'tour',
      summary: 'run three instances of a small service: kill one, and see what continues',
      load: async () => (await import('./tour/tour.ts')).tourCommand(),
    },
  ],
}

export const courseCommands: CommandGroup = {
  heading: 'The course project:',
  commands: [
    {
      name: 'demo',
      summary: 'run three servers with a prompt: send commands, kill the leader',
      load: async () => (await import('./demo/demo.ts')).demoCommand(),
    },
    {
      name: 'verify',
      summary: 'run real servers and clients, then compare the log files',
      load: async () => (await import('./verify/command.ts')).verifyCommand(),
    },
    {
      name: 'conformance',
      summary: 'test any implementation of the course project, rule by rule',
      load: async () => (await import('./conformance/command.ts')).conformanceCommand(),
    },
    {
      name: 'experiment',
      summary: "answer the lecture's questions by running the core",
      load: async () => (await import('./programs/experiment.ts')).experimentCommand(),
    },
  ],
}

/** Loaders that replace those of the same commands of the tests. */
const withAlpo: Readonly<Record<string, CommandGroup['commands'][number]['load']>> = {
  sim: async () => {
    const [{ simCommand }, { alpoSimulation }] = await Promise.all([
      import('@kontiki/testing/internal/commands/sim.js'),
      import('./programs/alpo-simulation.ts'),
    ])
    return simCommand(alpoSimulation)
  },
  scenario: async () => {
    const [{ scenarioCommand }, { addAlpo }] = await Promise.all([
      import('@kontiki/testing/internal/commands/scenario.js'),
      import('./alpo-sim/index.ts'),
    ])
    addAlpo()
    return scenarioCommand()
  },
}

/** The commands of the tests. `sim` and `scenario` can also run ALPO. */
export const testingCommandsWithAlpo: CommandGroup = {
  ...testingCommands,
  commands: testingCommands.commands.map((command) => {
    return { ...command, load: withAlpo[command.name] ?? command.load }
  }),
}

/** All commands of the `kontiki` program. */
export const allCommands: readonly CommandGroup[] = [
  tourCommands,
  serverCommands,
  testingCommandsWithAlpo,
  courseCommands,
]

export async function runKontiki(args: readonly string[]): Promise<void> {
  // `npm start` runs `kontiki demo`, so `npm start -- tour` arrives as `demo tour`.
  const called = args[0] === 'demo' && args[1] === 'tour' ? args.slice(1) : args
  await main(called, allCommands)
}
