/**
 * The pages that only the site and the packed file have. They repeat what an editor shows, so they
 * are not committed, and no committed page links to them.
 */
import { apiPage } from './api.js';
import { typesPage } from './types.js';
/** Returns the text of each page, by its path from the root. */
export function builtPages() {
    const folder = 'docs/reference';
    return new Map([
        [`${folder}/api.md`, apiPage()],
        [`${folder}/types.md`, typesPage()],
    ]);
}
