/** Log entries with configurations. */
import {
  type Entry,
  encodeConfiguration,
  entry,
  makeConfiguration,
} from 'kontiki/internal/consensus/raft/index.js'

export function configurationEntry(
  index: number,
  term: number,
  voters: readonly string[],
  votersOld: readonly string[] | null = null,
  learners: readonly string[] = [],
): Entry {
  const made = makeConfiguration(voters, votersOld, learners, new Map())
  return entry(index, term, 'configuration', encodeConfiguration(made))
}
