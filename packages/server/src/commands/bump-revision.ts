/** The option of `kontiki restore` and `kontiki recover` for the revision of the new store. */
import { Option } from 'commander'
import { wholeNumber } from '../cli/arguments.ts'

const revisionBumpMax = 1e14

export function bumpRevisionOption(): Option {
  return new Option(
    '--bump-revision <count>',
    'skips this many revisions of a store and compacts its history; 0 keeps the revision and the ' +
      'history exactly (default: continues at the time in microseconds, so that no fencing token ' +
      'is used twice)',
  ).argParser(wholeNumber(0, revisionBumpMax))
}
