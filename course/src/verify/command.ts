/** `kontiki verify`: its options, and its output during and after the run. */

import { numberOption, seedOption } from '@kontiki/server/internal/cli/arguments.js'
import { type FolderRun, runInFolder } from '@kontiki/testing/internal/torture/index.js'
import { Command } from 'commander'
import { counted } from 'kontiki/internal/base/counted.js'
import { reportFields, reportLines } from './report.ts'
import {
  minCommittedPercent,
  minCommittedPercentWithFaults,
  type VerifyOptions,
  verify,
} from './verify.ts'

/** Each client is a separate process. More clients would only wait for each other. */
const clientsMax = 50

const commandsMax = 1_000_000

export function verifyCommand(): Command {
  return new Command('verify')
    .description(
      'Runs real servers, and real clients that send commands to random ones. Then it compares ' +
        'the log files line by line. Exit status: 0 if they are equal, have enough ' +
        'of the commands, and have none more often than it was sent; 1 if not.',
    )
    .addOption(numberOption('--servers <number>', 'number of servers', 3, 10).default(3))
    .addOption(numberOption('--clients <number>', 'number of clients', 1, clientsMax).default(5))
    .addOption(
      numberOption('--commands <number>', 'total number of commands', 1, commandsMax).default(1000),
    )
    .option(
      '--faults',
      'also suspend, resume, kill and restart servers, never more than a minority at once',
    )
    .addOption(seedOption())
    .addOption(
      numberOption(
        '--timeout-seconds <number>',
        'time limit for the first leader, and for equal files at the end',
        1,
        3600,
      ).default(60),
    )
    .addOption(
      numberOption(
        '--min-committed <percent>',
        `percentage of the commands that must be committed (default: ${minCommittedPercent}, ` +
          'not counting those that a change of leader may drop; ' +
          `with --faults ${minCommittedPercentWithFaults})`,
        0,
        100,
      ),
    )
    .option('--keep', 'keep the folder even if the files are equal')
    .option('--json', 'print the result as JSON')
    .action(runVerify)
}

function runVerify(options: VerifyOptions): Promise<void> {
  const { servers, clients, commands, faults } = options
  const size = [
    counted(servers, 'server'),
    counted(clients, 'client'),
    counted(commands, 'command'),
  ].join(', ')
  const heading = faults ? `${size}, with faults` : size
  const run = (place: FolderRun) => verify(options, place)
  const report = { passed: 'equal', lines: reportLines, fields: reportFields }
  return runInFolder({ name: 'verify', heading, run, ...report }, options)
}
