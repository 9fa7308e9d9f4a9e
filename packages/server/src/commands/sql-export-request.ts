/** Parses the commands `.backup` and `.dump`. */
import { unquoted } from 'kontiki/internal/base/quantities.js'
import { userPath } from 'kontiki/internal/cluster/disk/index.js'

export type ExportRequest =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'dump' }

/** Returns null for any other statement. Throws for the arguments that only sqlite3 accepts. */
export function parseExport(statement: string): ExportRequest | null {
  const [, name, rest = ''] = /^\.(backup|dump)(\s.*?)?;?$/s.exec(statement) ?? []
  if (name === undefined) return null
  const argument = rest.trim()
  if (name === 'dump') {
    if (argument === '') return { kind: 'dump' }
    throw new Error('.dump takes no arguments: it prints the whole database to standard output')
  }
  const path = unquoted(argument)
  if (path === '' || (path === argument && /^-|\s/.test(path))) {
    throw new Error('.backup takes the path of one file; put a path with spaces in quotes')
  }
  return { kind: 'file', path: userPath(argument) }
}
