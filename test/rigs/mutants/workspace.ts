/** A copy of the built repository, whose sources a run of mutants may change. */
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'

/** The folder of the repository. */
export const root = join(import.meta.dirname, '../../..')

const copied = [
  ...['packages', 'course', 'bin', 'test', 'docs', 'examples', 'deploy', 'package.json'],
  ...['vitest.config.ts', 'tsconfig.json', 'tsconfig.base.json'],
]

const compilerOptions = {
  target: ts.ScriptTarget.ES2023,
  module: ts.ModuleKind.ESNext,
  verbatimModuleSyntax: true,
  rewriteRelativeImportExtensions: true,
}

/** Copies the build, the sources and the tests into an empty folder. */
export async function copyInto(folder: string): Promise<void> {
  const { copyRepository } = await import(pathToFileURL(join(root, 'test/rigs/copy.mjs')).href)
  copyRepository(folder, copied, (path: string) => path !== join(root, 'test/rigs'))
  // SQLite's tests use the driver that the original has compiled.
  for (const path of ['scripts', 'test/rigs', join('packages/sqlite', 'node_modules')]) {
    symlinkSync(join(root, path), join(folder, path), 'dir')
  }
}

/** Returns the path of the compiled module of a source file. */
export function compiledPath(file: string): string {
  return file.replace('/src/', '/dist/').replace(/\.ts$/, '.js')
}

/** Replaces a source file of a copy, and its compiled module. */
export function writeSource(folder: string, file: string, source: string): void {
  const { outputText } = ts.transpileModule(source, { compilerOptions, fileName: file })
  writeFileSync(join(folder, compiledPath(file)), outputText)
  writeFileSync(join(folder, file), source)
}
