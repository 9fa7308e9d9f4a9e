/** Turns an example in TypeScript into a module that Node 20 can run. */
import ts from 'typescript'

export function withoutTypes(source: string): string {
  return ts.transpile(source, { target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.ESNext })
}
