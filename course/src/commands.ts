/** The commands of the course project, and those of the tests that can also run ALPO. */
import type { CommandGroup } from '@kontiki/server/internal/kontiki.js'
import { testingCommands } from '@kontiki/testing/internal/commands/list.js'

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
