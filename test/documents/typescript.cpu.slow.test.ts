/**
 * The guides' examples in TypeScript compile under its strict rules. Those in JavaScript have no
 * types, but use only exports, methods and settings that exist.
 */
import { join } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'
import { filesBelow, readText, root } from '../tidy/tree.ts'

/** What the examples use without defining it. An example's own definition hides one of these. */
const surroundings = `
import type * as kontiki from 'kontiki'
import type * as sqlite from 'kontiki/sqlite'
import type * as testing from 'kontiki/testing'
import { defineMachine as define } from 'kontiki'

const machine = define({
  version: 1,
  state: () => new Map<string, string>(),
  commands: { take: (taken, { seat }: { seat: string; name: string }) => taken.get(seat) },
  queries: { owner: (taken, seat: string) => taken.get(seat) ?? null },
})

declare module 'node:fs' {
  /** Node 22 has added this function. */
  function globSync(pattern: string): string[]
}

declare global {
  const bytesCodec: typeof kontiki.bytesCodec
  const defineDatabase: typeof sqlite.defineDatabase
  const defineMachine: typeof kontiki.defineMachine
  const KontikiError: typeof kontiki.KontikiError
  const openClient: typeof kontiki.openClient
  const openDatabase: typeof sqlite.openDatabase
  const openServer: typeof kontiki.openServer
  const openStore: typeof kontiki.openStore
  const openCluster: typeof testing.openCluster

  const seats: typeof machine, oldSeats: typeof machine, newSeats: typeof machine
  const servers: Record<string, string>
  const settings: kontiki.ServerSettings
  const server: kontiki.KontikiServer
  const store: kontiki.MemberStore
  const election: kontiki.Election
  const app: any, provider: any, betterAuth: any, PrismaClient: any
  const drizzle: typeof import('kontiki/drizzle').drizzle
  const kysely: typeof import('kysely')
  const kyselyDialect: typeof sqlite.kyselyDialect
  const signal: AbortSignal
  const command: unknown
  let addresses: unknown[]
  const db: sqlite.Database
  const migrations: string[]
  const procedures: { book: { 1(tx: Transaction, seat: string, name: string): void } }
  const schema: Record<string, never>
  type Transaction = sqlite.Transaction
  interface Tables {}
  interface User { name: string }
  const Seat: { parse(value: unknown): { name: string } }
  function deleteOldSessions(): Promise<void>
  function deleteSessionsBefore(time: unknown, options: object): Promise<void>
  function scheduleNext(options: object): Promise<void>
  function sendInvoices(options: object): Promise<void>
  function sendReport(input?: unknown): Promise<void>
}`

const documents = [
  ...filesBelow('docs/guide').filter((path) => path.endsWith('.md')),
  ...['deploying', 'membership', 'serve', 'tls'].map((name) => `docs/operations/${name}.md`),
]

/** Each example is a module, at the lines that it has in its document. */
const examples = new Map(
  documents.flatMap((path) => {
    const text = readText(path)
    return [...text.matchAll(/^```([jt]s)\n(.*?)^```$/gms)].map(({ 1: kind, 2: code, index }) => {
      const before = text.slice(0, index).replace(/[^\n]/g, '')
      return [join(root, `${path}.${index}-${kind}.ts`), `${before}\n${code}export {}`] as const
    })
  }),
)

/** The recipes have their types in comments. */
const recipes = filesBelow('examples/recipes').map(
  (path) => [join(root, path), readText(path)] as const,
)

/** The compiler's codes for an unknown module, export, property or setting, and a wrong call. */
const wrongUses = [2305, 2307, 2339, 2353, 2551, 2554, 2561, 2724, 2769]

function isFault({ file, code, messageText }: ts.Diagnostic): boolean {
  const text = ts.flattenDiagnosticMessageText(messageText, ' ')
  // Most third-party packages are not installed here.
  if (/^Cannot find module '(?!kontiki)/.test(text)) return false
  // This class inherits from such a package. adapters.slow.test.ts runs it.
  if (text.endsWith("does not exist on type 'RateLimiterKontiki'.")) return false
  if (!file?.fileName.endsWith('-js.ts')) return true
  return wrongUses.includes(code) && !/does not exist on type '(\{|string)/.test(text)
}

test('the examples have no errors', () => {
  expect(examples.size).toBeGreaterThan(25)
  expect(recipes).not.toEqual([])
  const files = new Map([...examples, ...recipes, [join(root, 'surroundings.ts'), surroundings]])
  const options: ts.CompilerOptions = {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2023,
    strict: true,
    checkJs: true,
    // The example for NestJS has decorators on parameters.
    experimentalDecorators: true,
    types: ['node'],
  }
  const host = ts.createCompilerHost(options)
  host.readFile = (path) => files.get(path) ?? ts.sys.readFile(path)
  const program = ts.createProgram([...files.keys()], options, host)
  const errors = [...files.keys()].flatMap((path) => {
    const file = program.getSourceFile(path)
    return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]
  })
  const described = errors.filter(isFault).map(({ file, start = 0, messageText }) => {
    const line = (file?.getLineAndCharacterOfPosition(start).line ?? 0) + 1
    const document = file?.fileName.slice(root.length + 1).replace(/\.\d+-[jt]s\.ts$/, '')
    return `${document}:${line} ${ts.flattenDiagnosticMessageText(messageText, ' ')}`
  })
  expect(described).toEqual([])
})
