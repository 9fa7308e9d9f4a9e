/** The examples in the guides compile under strict TypeScript. */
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

declare global {
  const bytesCodec: typeof kontiki.bytesCodec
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
  const store: kontiki.Store
  const election: kontiki.Election
  const app: import('node:http').Server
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
  function sendReport(): Promise<void>
}`

/** The recipes are programs in JavaScript, which recipes.slow.test.ts runs. */
const documents = filesBelow('docs/guide').filter(
  (path) => path.endsWith('.md') && path !== 'docs/guide/recipes.md',
)

/** Each example is a module, at the lines that it has in its document. */
const examples = new Map(
  documents.flatMap((path) => {
    const text = readText(path)
    return [...text.matchAll(/^```[jt]s\n(.*?)^```$/gms)].map(({ 1: code, index }) => {
      const before = text.slice(0, index).replace(/[^\n]/g, '')
      return [join(root, `${path}.${index}.ts`), `${before}\n${code}export {}`] as const
    })
  }),
)

test('the examples have no errors', () => {
  expect(examples.size).toBeGreaterThan(25)
  const files = new Map([...examples, [join(root, 'surroundings.ts'), surroundings]])
  const options: ts.CompilerOptions = {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2023,
    strict: true,
    types: ['node'],
  }
  const host = ts.createCompilerHost(options)
  host.readFile = (path) => files.get(path) ?? ts.sys.readFile(path)
  const program = ts.createProgram([...files.keys()], options, host)
  const errors = [...files.keys()].flatMap((path) => {
    const file = program.getSourceFile(path)
    return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]
  })
  // etcd's client is not installed.
  const ours = errors.filter(({ messageText }) => !String(messageText).includes("module 'etcd3'"))
  const described = ours.map(({ file, start = 0, messageText }) => {
    const line = (file?.getLineAndCharacterOfPosition(start).line ?? 0) + 1
    const document = file?.fileName.slice(root.length + 1).replace(/\.\d+\.ts$/, '')
    return `${document}:${line} ${ts.flattenDiagnosticMessageText(messageText, ' ')}`
  })
  expect(described).toEqual([])
})
