/**
 * Runs the explorer's small scopes in a copy of the repository until one fails, and prints the
 * failure as one line of JSON. It is a child process of run.mjs, so each mutant is loaded anew.
 */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Simulator from '@kontiki/testing/internal/sim/index.js'

/** A mutant can make a scope endless. No small scope has this many states without a mutant. */
const statesMax = 200_000

const [folder = '.', job = '{}'] = process.argv.slice(2)
const { first } = JSON.parse(job) as { readonly first?: string }
const entry = pathToFileURL(join(folder, 'packages/testing/dist/sim/index.js'))
const { namedScopes, search }: typeof Simulator = await import(entry.href)

function firstFailure(): { readonly broken: string; readonly detail: string } | null {
  const scopes = namedScopes
    .filter(({ isLarge, breaks }) => !isLarge && breaks === undefined)
    .toSorted((a, b) => Number(b.name === first) - Number(a.name === first))
  for (const scope of scopes) {
    const { breach } = search(scope, { statesMax })
    if (breach === null) continue
    const detail = [breach.detail, ...breach.trace].join('\n')
    return { broken: `the scope ${scope.name}: ${breach.invariant}`, detail }
  }
  return null
}

process.stdout.write(`${JSON.stringify({ found: firstFailure() })}\n`)
