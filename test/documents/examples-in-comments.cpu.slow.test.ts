/** The API reference is made of comments: each public function has an example in its comment. */
import { existsSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { afterAll, expect, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'

const { entryPoints } = JSON.parse(readText('typedoc.json')) as { entryPoints: string[] }

const options = {
  allowImportingTsExtensions: true,
  customConditions: ['kontiki-source'],
  module: ts.ModuleKind.NodeNext,
  moduleResolution: ts.ModuleResolutionKind.NodeNext,
  noEmit: true,
  lib: ['lib.es2023.d.ts'],
  types: [],
}

const file = join(root, 'test/hovered.ts')
const code = `
  import { connectStore, openStore } from 'kontiki'
  import { openCluster } from 'kontiki/testing'
  openStore({ dataDir: 'data' })
  connectStore({ servers: 'a:1' })
  openCluster(3, { store: true })`
const editor = ts.createLanguageService({
  getCompilationSettings: () => options,
  getScriptFileNames: () => [file, ...entryPoints.map((entry) => join(root, entry))],
  getScriptVersion: () => '1',
  getScriptSnapshot: (path) => ts.ScriptSnapshot.fromString(ts.sys.readFile(path) ?? code),
  getCurrentDirectory: () => root,
  getDefaultLibFileName: ts.getDefaultLibFilePath,
  readFile: ts.sys.readFile,
  fileExists: ts.sys.fileExists,
  realpath: (path) => realpathSync(path),
})

afterAll(() => editor.dispose())

/** Returns the public functions of an entry whose comment has no `@example`. */
function withoutExample(program: ts.Program, entry: string): string[] {
  const checker = program.getTypeChecker()
  const source = program.getSourceFile(join(root, entry))
  const module = source === undefined ? undefined : checker.getSymbolAtLocation(source)
  if (module === undefined) throw new Error(`${entry} exports nothing`)
  const exported = checker.getExportsOfModule(module).map((symbol) => {
    return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
  })
  return exported
    .filter(({ flags }) => (flags & ts.SymbolFlags.Function) !== 0)
    .filter((symbol) => {
      return !symbol.getJsDocTags().some(({ name }) => /^(example|internal)$/.test(name))
    })
    .map(({ name }) => `${entry}: ${name}`)
}

test('each public function has an example in its comment', () => {
  const program = editor.getProgram() as ts.Program
  expect(entryPoints.filter((entry) => !existsSync(join(root, entry)))).toEqual([])
  expect(entryPoints.flatMap((entry) => withoutExample(program, entry))).toEqual([])
})

// For an overload without a comment, TypeScript shows the comment of the first overload.
test('an editor shows the example at a call without state machines', () => {
  for (const call of ['openStore({ dataDir', 'connectStore({ servers', 'openCluster(3, { store']) {
    const { tags = [] } = editor.getQuickInfoAtPosition(file, code.indexOf(call)) ?? {}
    const example = tags.find(({ name }) => name === 'example')
    expect.soft(ts.displayPartsToString(example?.text)).toContain(call)
  }
})
