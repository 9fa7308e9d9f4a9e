// test/rigs/mutants/results.tsv: what caught each mutant in its last run. Rows of mutants that were
// not run stay unchanged.
import { readFileSync, writeFileSync } from 'node:fs'

/** Returns by name what caught each mutant, and the seed; '' if a test caught it. */
export function readTable(path) {
  const rows = readFileSync(path, 'utf8').trimEnd().split(/\r?\n/).slice(1)
  const cells = rows.map((row) => row.split('\t'))
  return new Map(cells.map(([name, seed, by]) => [name, { by, seeds: seed === '-' ? '' : seed }]))
}

/** Updates the table with `results`, which have the form of {@link readTable}. */
export function writeTable(path, mutants, results) {
  const known = new Map([...readTable(path), ...results])
  const rows = mutants.flatMap(({ name }) => {
    const result = known.get(name)
    return result === undefined ? [] : [[name, result.seeds || '-', result.by].join('\t')]
  })
  writeFileSync(path, ['mutant\tseed\tcaught by', ...rows, ''].join('\n'))
}
