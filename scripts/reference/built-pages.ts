/**
 * The pages that only the site and the packed file have. They repeat what an editor shows, so they
 * are not committed, and no committed page links to them.
 */
import { apiPage } from './api.ts'
import { typesPage } from './types.ts'

/** Returns the text of each page, by its path from the root. */
export function builtPages(): Map<string, string> {
  const folder = 'docs/reference'
  return new Map([
    [`${folder}/api.md`, apiPage()],
    [`${folder}/types.md`, typesPage()],
  ])
}
