/** Lists the mutants of a source file with Stryker's instrumenter, which it installs if needed. */
import { execSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'
import { root } from '../workspace.ts'
import { type Mutant, withUniqueNames } from './draw.ts'

/** Lines and columns count from 0. */
interface Position {
  readonly line: number
  readonly column: number
}

interface StrykerMutant {
  readonly id: string
  readonly fileName: string
  readonly location: { readonly start: Position; readonly end: Position }
  readonly mutatorName: string
  readonly replacement: string
  readonly status?: 'Ignored'
}

/** A node of Babel's syntax tree. */
interface NodePath {
  readonly type: string
  readonly node: { readonly id?: { readonly name: string } }
  get(child: string): NodePath
  toString(): string
}

export interface Generated {
  readonly mutants: readonly Mutant[]
  /** By file: the source, which records in `globalThis.reachedProbes` which mutants it reaches. */
  readonly probed: ReadonlyMap<string, string>
}

const folder = join(root, 'scripts/mutants/random/generator')

/** Calls whose arguments only become a message, and functions that only compose one. */
const messageCall = /(^|[.#])(assert\w*|warn|log|tell|describe\w*|counted)$/
const messageFunction = /^(describe|wordsFor)|[rR]efusalText$/

function reasonToIgnore(path: NodePath): string | undefined {
  const callee = (): string => path.get('callee').toString()
  const isMessage =
    path.type === 'TemplateLiteral' ||
    (path.type === 'NewExpression' && callee().endsWith('Error')) ||
    (path.type.endsWith('CallExpression') && messageCall.test(callee())) ||
    (path.type === 'FunctionDeclaration' && messageFunction.test(path.node.id?.name ?? ''))
  return isMessage ? 'a message' : undefined
}

/** `sources` has the text of each file, by its path. */
export async function generate(sources: ReadonlyMap<string, string>): Promise<Generated> {
  install()
  const entry = join(folder, 'node_modules/@stryker-mutator/instrumenter/dist/src/index.js')
  const { Instrumenter } = await import(pathToFileURL(entry).href)
  const logger = { debug() {}, info() {}, warn: console.warn, isDebugEnabled: () => false }
  const result: { files: { name: string; content: string }[]; mutants: StrykerMutant[] } =
    await new Instrumenter(logger).instrument(
      [...sources].map(([name, content]) => ({ name, content, mutate: true })),
      {
        plugins: null,
        // A string is a message, or a name whose change the compiler rejects.
        excludedMutations: ['StringLiteral'],
        ignorers: [{ shouldIgnore: reasonToIgnore }],
        noHeader: true,
      },
    )
  const count = result.mutants.length
  const listed = result.mutants.filter(({ status }) => status !== 'Ignored')
  return {
    mutants: [...sources].flatMap(([file, source]) => {
      const own = listed.filter(({ fileName }) => fileName === file)
      return widenStatic(withUniqueNames(own.map((mutant) => convert(mutant, source))), source)
    }),
    probed: new Map(result.files.map(({ name, content }) => [name, withProbes(content, count)])),
  }
}

function install(): void {
  const lock = readFileSync(join(folder, 'package-lock.json'), 'utf8')
  const installed = join(folder, 'node_modules/.installed')
  if (existsSync(installed) && readFileSync(installed, 'utf8') === lock) return
  execSync('npm ci --ignore-scripts --include=dev --prefix .', { cwd: folder, stdio: [0, 2, 2] })
  writeFileSync(installed, lock)
}

function convert(mutant: StrykerMutant, source: string): Mutant {
  const { id, fileName: file, location, mutatorName } = mutant
  const offsetOf = ({ line, column }: Position): number => {
    return source.split('\n', line).reduce((sum, text) => sum + text.length + 1, column)
  }
  const [start, end] = [offsetOf(location.start), offsetOf(location.end)]
  // Without parentheses, `a || b` in place of `a && b` or `!(a || b)` would change how the code
  // around it parses.
  const isNegation = mutatorName === 'BooleanLiteral' && source.startsWith('!(', start)
  const needsParentheses = mutatorName === 'LogicalOperator' || isNegation
  const replacement = needsParentheses ? `(${mutant.replacement})` : mutant.replacement
  const shorten = (code: string): string => code.replace(/\s+/g, ' ').slice(0, 100)
  const lines = [location.start.line + 1, location.end.line + 1] as const
  const change = `${shorten(source.slice(start, end))} => ${shorten(mutant.replacement)}`
  const name = `${file}:${lines[0]}:${location.start.column + 1} ${change}`
  return { name, file, lines, start, end, replacement, probes: [Number(id), Number(id)] }
}

/**
 * Gives all probes of a file to its mutants outside of functions. Such code runs only in the first
 * test that imports it, but affects each test that uses the file.
 */
export function widenStatic(mutants: readonly Mutant[], source: string): Mutant[] {
  const bodies: ts.Node[] = []
  const visit = (node: ts.Node): void => {
    if (ts.isFunctionLike(node) && 'body' in node && node.body) bodies.push(node.body)
    else node.forEachChild(visit)
  }
  visit(ts.createSourceFile('source.ts', source, ts.ScriptTarget.Latest))
  const all = mutants.flatMap(({ probes }) => probes)
  return mutants.map((mutant) => {
    const isInFunction = bodies.some(({ pos, end }) => pos <= mutant.start && mutant.end <= end)
    return isInFunction ? mutant : { ...mutant, probes: [Math.min(...all), Math.max(...all)] }
  })
}

/** Replaces Stryker's switches and counters with plain stores, which hardly slow the tests. */
function withProbes(instrumented: string, count: number): string {
  const code = instrumented
    .replace(/stryMutAct_9fa48\("\d+"\)/g, 'false')
    .replace(/stryCov_9fa48\(([^)]+)\)/g, (_, ids: string) => {
      return `(${ids.replace(/"(\d+)",?/g, 'reachedProbes[$1] =')} 1)`
    })
  return `globalThis.reachedProbes ??= new Uint8Array(${count})\n${code}`
}
