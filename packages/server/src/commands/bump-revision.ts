/** The option of `kontiki restore` and `kontiki recover` for the revision of the new store. */
import { Option } from 'commander'
import { wholeNumber } from '../cli/arguments.ts'

const revisionBumpMax = 1e14

export function bumpRevisionOption(): Option {
  return new Option(
    '--bump-revision <count>',
    'skips this many revisions of a store and compacts its history; use the same count on all ' +
      'servers. 0 keeps the revision and the history, so fencing tokens repeat. If the revision ' +
      'of a backup is ahead of the clock, a restore skips at least 10^12, so skip more when you ' +
      'restore it again (default: continues at the time in microseconds, so that no fencing ' +
      'token is used twice)',
  ).argParser(wholeNumber(0, revisionBumpMax))
}
