/**
 * Counts the pages of an FTS5 index that a search reads, without reading them. The index consists
 * of segments, each with a directory of its pages.
 * See https://sqlite.org/fts5.html#fts5_data_structures
 */
import { type Prepared, quotedName } from './driver.ts'
import type { SchemaFacts } from './schema-facts.ts'

/** The terms from `first` to `last`. A prefix stands for all terms that begin with it. */
export type TermRange = readonly [first: Uint8Array, last: Uint8Array]

/** The limit for one search. A page usually has 4 KiB. */
const pagesMax = 128

/** The character 0 marks the terms of the main index, unlike those of an index of prefixes. */
const mainIndexMark = Buffer.from('0')

export function rangeOf(term: Uint8Array, isPrefix: boolean): TermRange {
  const first = Buffer.concat([mainIndexMark, term])
  return [first, isPrefix ? Buffer.concat([first, Buffer.of(0xff)]) : first]
}

export class SearchPages {
  readonly #spans: Prepared
  readonly #lastPage: Prepared

  constructor(table: string, schema: SchemaFacts) {
    // The directory has a key for each page on which a term begins.
    const directory = quotedName(`${table}_idx`)
    // The id of a page consists of its segment, six bits for other kinds of page, and its number.
    const data = quotedName(`${table}_data`)
    const page = (segment: string, condition: string): string =>
      `SELECT pgno >> 1 FROM ${directory} WHERE segid = ${segment} AND ${condition} LIMIT 1`
    const upTo = 'term <= ? ORDER BY term DESC'
    const afterLastPage = `SELECT max(id) + 1 - (segment << 37) FROM ${data}
      WHERE id < (segment << 37) + (1 << 31)`
    this.#spans = schema.prepare(`WITH RECURSIVE _kontiki_segments (segment) AS (
        SELECT min(segid) FROM ${directory} UNION ALL
        SELECT (SELECT min(segid) FROM ${directory} WHERE segid > segment) FROM _kontiki_segments
        WHERE segment NOT NULL LIMIT ${pagesMax + 1})
      SELECT segment, (${page('segment', upTo)}),
        ifnull((${page('segment', 'term > ? ORDER BY term')}), (${afterLastPage}))
      FROM _kontiki_segments WHERE segment NOT NULL`)
    this.#lastPage = schema.prepare(`SELECT id & 0x7fffffff, block FROM ${data}
      WHERE id = (? << 37) + (${page('?', upTo)})`)
  }

  areFew(ranges: readonly TermRange[]): boolean {
    let count = 0
    for (const range of ranges) {
      for (const [segment, start, end] of this.#spans.all(...range)) {
        const span = Math.max(1, Number(end) - Number(start))
        const ownEnd = span > 2 ? this.#earlyEndOf(range, segment as bigint) : null
        count += ownEnd === null ? span : ownEnd - Number(start)
        if (count > pagesMax) return false
      }
    }
    return true
  }

  /**
   * The pages without a key continue the rows of the last term before them, which is often a common
   * word beside the wanted one. If so, returns the number of the first such page.
   */
  #earlyEndOf([first, last]: TermRange, segment: bigint): number | null {
    const [number, page] = this.#lastPage.get(segment, segment, last) ?? []
    if (page === undefined) return null
    const term = lastTermOf(page as Uint8Array)
    const isWanted = term === null || (term.compare(first) >= 0 && term.compare(last) <= 0)
    return isWanted ? null : Number(number) + 1
  }
}

/** A page ends with the offsets of its terms. A term shares a prefix with the one before it. */
function lastTermOf(page: Uint8Array): Buffer | null {
  const readNumber = (cursor: { at: number }): number => {
    let number = 0
    let byte: number
    do {
      byte = page[cursor.at++] ?? 0
      number = number * 128 + (byte & 127)
    } while (byte >= 128)
    return number
  }
  const offsets = { at: (page[2] ?? 0) * 256 + (page[3] ?? 0) }
  const term: number[] = []
  for (let offset = 0; offsets.at < page.length; ) {
    const isFirst = offset === 0
    offset += readNumber(offsets)
    const cursor = { at: offset }
    term.splice(isFirst ? 0 : readNumber(cursor))
    const length = readNumber(cursor)
    term.push(...page.subarray(cursor.at, cursor.at + length))
  }
  return term.length === 0 ? null : Buffer.from(term)
}
