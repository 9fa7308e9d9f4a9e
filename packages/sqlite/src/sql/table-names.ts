/**
 * Finds the words of a statement that name tables. SQLite also accepts a string as such a name, so
 * only the position distinguishes the table in `FROM 'dbstat'` from the value in
 * `VALUES ('dbstat')`.
 */

const wordsBeforeTable = new Set([
  ...['from', 'join', 'into', 'update', 'in', 'using', 'references', 'reindex'],
  ...['table', 'view', 'index', 'trigger', 'exists', 'to'],
])

/** The words that end a list of tables. All are reserved, so none can be an alias in the list. */
const tableListEndPattern = /^(select|values|where|group|having|order|limit|set|returning|;)$/

/** Returns the positions of the tokens that can name a table, a view, an index or a trigger. */
export function findTableNames(texts: readonly string[]): number[] {
  const positions: number[] = []
  const isVirtual = texts[0] === 'create' && texts[1] === 'virtual'
  /** For each level of parentheses: whether the scan is inside a list of tables, as after FROM. */
  const inList = [false]
  let expectsTable = false
  for (const [i, text] of texts.entries()) {
    const previous = texts[i - 1]
    const isTable: boolean = expectsTable
    const startsList = text === 'join' || (text === 'from' && previous !== 'distinct')
    if (text === '(') inList.push(isTable && /^(from|join|,|\()$/.test(previous ?? ''))
    else if (text === ')') inList.pop()
    else if (startsList || tableListEndPattern.test(text)) inList.splice(-1, 1, startsList)
    else if (isTable) positions.push(i)
    const isInList = inList.at(-1) === true
    expectsTable =
      startsList ||
      (text !== 'from' && wordsBeforeTable.has(text)) ||
      ((text === ',' || text === '(') && isInList) ||
      // In `schema.table`, the table's name follows the dot.
      (text === '.' && positions.at(-1) === i - 1) ||
      (text === 'on' && texts[0] === 'create' && !isInList) ||
      (previous === 'or' && texts[i - 2] === 'update') ||
      // The option `content` of a full-text index.
      (text === '=' && isVirtual)
  }
  return positions
}

/** Returns the names of the tables, views, indexes and triggers in a statement, in lower case. */
export function tablesIn(tokens: readonly { text: string; name: string }[]): string[] {
  return findTableNames(tokens.map(({ text }) => text)).map((at) => tokens[at]?.name ?? '')
}
