/** A copy of the build with one of the mistakes in test/rigs/mutants/list.mjs. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'

interface Mutant {
  readonly name: string
  readonly file: string
  readonly replace: string
  readonly by: string
}

const root = join(import.meta.dirname, '../..')

const script = pathToFileURL(join(root, 'test/rigs/copy.mjs')).href
const { copyRepository } = (await import(script)) as {
  copyRepository(folder: string, parts: string[], filter: (path: string) => boolean): void
}

/** A copy of the running code. It contains one mistake at a time: the previous one is removed. */
export class MutantBuild {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'kontiki-mutant-'))
  #planted: { readonly path: string; readonly original: string } | null = null

  constructor() {
    const runs = (path: string): boolean => !/\/(src|test)$|\.(ts|map|tsbuildinfo)$/.test(path)
    copyRepository(this.folder, ['packages', 'course', 'bin', 'package.json'], runs)
  }

  async plant(name: string): Promise<void> {
    const list = pathToFileURL(join(root, 'test/rigs/mutants/list.mjs')).href
    const { mutants } = (await import(list)) as { mutants: readonly Mutant[] }
    const mutant = mutants.find((one) => one.name === name)
    if (mutant === undefined) throw new Error(`there is no mutant ${name}`)
    const { file, replace, by } = mutant
    const source = readFileSync(join(root, file), 'utf8')
    if (source.split(replace).length !== 2) throw new Error(`${name} does not apply to ${file}`)
    this.#restore()
    const path = join(this.folder, file.replace('/src/', '/dist/').replace(/\.ts$/, '.js'))
    this.#planted = { path, original: readFileSync(path, 'utf8') }
    writeFileSync(
      path,
      compiled(
        source.replace(replace, () => by),
        file,
      ),
    )
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true })
  }

  #restore(): void {
    if (this.#planted !== null) writeFileSync(this.#planted.path, this.#planted.original)
  }
}

function compiled(source: string, fileName: string): string {
  const compilerOptions = {
    target: ts.ScriptTarget.ES2023,
    module: ts.ModuleKind.ESNext,
    verbatimModuleSyntax: true,
    rewriteRelativeImportExtensions: true,
  }
  return ts.transpileModule(source, { compilerOptions, fileName }).outputText
}
