/** Reads the structure of a bulk statement without keeping the tokens of its values. */
import { Scanner, type Token } from './scanner.ts'

/** Returns a statement's tokens, without the lists after VALUES and IN that name no table. */
export function outlineOf(sql: string): Token[] {
  const tokens: Token[] = []
  for (const scanner = new Scanner(sql); scanner.next(); ) {
    const token = scanner.token()
    const previous = tokens.at(-1)?.text
    tokens.push(token)
    if (token.text !== '(' || (previous !== 'values' && previous !== 'in')) continue
    scanner.end += lengthOfList(sql.slice(token.end), previous === 'values')
  }
  return tokens
}

/** Returns the distance to the parenthesis that closes the last plain row; 0 without such a row. */
function lengthOfList(rest: string, hasRows: boolean): number {
  let length = 0
  for (const scanner = new Scanner(rest); scanner.next(); ) {
    const { depth, first } = scanner
    if (depth >= 0) {
      if (scanner.is('from') || scanner.is('in') || scanner.is('values')) break
    } else if (depth === -1 && first === ')') length = scanner.start
    else if (!hasRows || (first !== ',' && first !== '(')) break
  }
  return length
}
