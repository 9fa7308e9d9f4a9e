/** The API reference is made of comments: each public function has an example in its comment. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'

const { entryPoints } = JSON.parse(readText('typedoc.json')) as { entryPoints: string[] }

/** Returns the public functions of an entry whose comment has no `@example`. */
function withoutExample(program: ts.Program, entry: string): string[] {
  const checker = program.getTypeChecker()
  const source = program.getSourceFile(join(root, entry))
  const module = source === undefined ? undefined : checker.getSymbolAtLocation(source)
  if (module === undefined) throw new Error(`${entry} exports nothing`)
  const present = checker.getExportsOfModule(module).filter(({ declarations = [] }) => {
    return !declarations.some((one) => one.getSourceFile().fileName.includes('/deprecated/'))
  })
  const exported = present.map((symbol) => {
    return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
  })
  return exported
    .filter(({ flags }) => (flags & ts.SymbolFlags.Function) !== 0)
    .filter((symbol) => {
      return !symbol.getJsDocTags().some(({ name }) => /^(example|internal|deprecated)$/.test(name))
    })
    .map(({ name }) => `${entry}: ${name}`)
}

test('each public function has an example in its comment', () => {
  const program = ts.createProgram(
    entryPoints.map((entry) => join(root, entry)),
    {
      allowImportingTsExtensions: true,
      customConditions: ['kontiki-source'],
      module: ts.ModuleKind.NodeNext,
      moduleResolution: ts.ModuleResolutionKind.NodeNext,
      noEmit: true,
      noLib: true,
      types: [],
    },
  )
  expect(entryPoints.filter((entry) => !existsSync(join(root, entry)))).toEqual([])
  expect(entryPoints.flatMap((entry) => withoutExample(program, entry))).toEqual([])
})
