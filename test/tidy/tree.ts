/**
 * The files of the repository for the rules: each is read and parsed once. Generated code,
 * installed packages and the build are left out.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'

export const root: string = dirname(dirname(dirname(fileURLToPath(import.meta.url))))

/** A violation of a rule: `file:line rule`, so that an editor can open the place. */
export type Violation = string

const foreign = new Set(['node_modules', 'dist', 'compiled', 'generated', '.git', 'coverage'])

/** Every file below `folder`, as sorted paths from the root. */
export function filesBelow(folder: string): string[] {
  const found: string[] = []
  for (const item of readdirSync(join(root, folder), { withFileTypes: true })) {
    const path = folder === '.' ? item.name : `${folder}/${item.name}`
    if (foreign.has(item.name)) continue
    if (item.isDirectory()) found.push(...filesBelow(path))
    else found.push(path)
  }
  return found.sort()
}

export function exists(path: string): boolean {
  return existsSync(join(root, path))
}

export function readText(path: string): string {
  return readFileSync(join(root, path), 'utf8')
}

const withoutComments = {
  languageVersion: ts.ScriptTarget.Latest,
  jsDocParsingMode: ts.JSDocParsingMode.ParseNone,
}

/** A file of code. Parsing is slow, so a rule first searches the text, where that is possible. */
export class Code {
  readonly path: string
  readonly text: string
  readonly lines: readonly string[]
  #parsed: ts.SourceFile | null = null
  readonly #nodes = new Map<ts.SyntaxKind, ts.Node[]>()

  constructor(path: string, text: string) {
    this.path = path
    this.text = text
    this.lines = text.replace(/\n$/, '').split('\n')
  }

  get parsed(): ts.SourceFile {
    this.#parsed ??= ts.createSourceFile(this.path, this.text, withoutComments, true)
    return this.#parsed
  }

  /** Where a node begins, in the form that editors open. */
  at(node: ts.Node): string {
    const { line } = this.parsed.getLineAndCharacterOfPosition(node.getStart(this.parsed))
    return `${this.path}:${line + 1}`
  }

  /** The nodes of some kinds. They are sorted by kind once, because most rules need few of them. */
  nodes(...kinds: readonly ts.SyntaxKind[]): ts.Node[] {
    if (this.#nodes.size === 0) {
      const add = (node: ts.Node): void => {
        const same = this.#nodes.get(node.kind)
        if (same === undefined) this.#nodes.set(node.kind, [node])
        else same.push(node)
        ts.forEachChild(node, add)
      }
      add(this.parsed)
    }
    return kinds.flatMap((kind) => this.#nodes.get(kind) ?? [])
  }
}

/** The code below a folder: TypeScript, and the plain modules that are not compiled from it. */
export function codeBelow(folder: string): Code[] {
  const paths = filesBelow(folder)
    .filter((path) => /\.(tsx?|mjs|js)$/.test(path))
    .filter((path) => !(path.endsWith('.js') && exists(path.replace(/js$/, 'ts'))))
  return paths.map((path) => new Code(path, readText(path)))
}
