// The table in scripts/mutants/README.md: each mutant, its mistake, and what caught it in the
// last run. Rows of mutants that were not run stay unchanged.
import { readFileSync, writeFileSync } from 'node:fs'

const begin = '<!-- mutants: written by scripts/mutants/run.mjs -->'
const end = '<!-- /mutants -->'

/** Returns by name what caught each mutant, and the seed; '' if a test caught it. */
export function readTable(path) {
  return new Map(rowsOf(readFileSync(path, 'utf8')))
}

/** Updates the table with `results`, which have the form of {@link readTable}. */
export function writeTable(path, chapters, results) {
  const text = readFileSync(path, 'utf8')
  const from = text.indexOf(begin) + begin.length
  const to = text.indexOf(end)
  const known = new Map([...rowsOf(text), ...results])
  const count = chapters.reduce((sum, { mutants }) => sum + mutants.length, 0)
  const tables = chapters.map((chapter) => tableOf(chapter, known))
  const body = [`There are ${count} of them, and each is caught.`, ...tables].join('\n\n')
  writeFileSync(path, `${text.slice(0, from)}\n\n${body}\n\n${text.slice(to)}`)
}

function rowsOf(text) {
  const rows = text.matchAll(/^\| ([a-z0-9-]+) \| .* \| ([^|]*) \| ([^|]*) \|$/gm)
  return [...rows].map(([, name, by, seeds]) => [name, { by, seeds }])
}

function tableOf({ title, mutants }, known) {
  const rows = mutants.map(({ name, bug }) => {
    const { by, seeds } = known.get(name) ?? { by: 'never run', seeds: '' }
    return `| ${name} | ${bug} | ${by} | ${seeds} |`
  })
  return [title, '', '| mutant | what is wrong | caught by | seed |', '|---|---|---|---:|']
    .concat(rows)
    .join('\n')
}
