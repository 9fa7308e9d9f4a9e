/** The hooks that load TypeScript in tests. They also rewrite syntax that Node lacks. */
import { existsSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'rolldown/utils'

const settings = {
  target: `node${process.versions.node}`,
  tsconfig: false,
  typescript: { onlyRemoveTypeImports: true },
  jsx: { importSource: 'preact' },
  sourcemap: true,
}

/** The sources import some modules by the URL of the compiled file, which only the build has. */
export function resolve(specifier, context, nextResolve) {
  const isCompiledName = /^file:.*\/packages\/\w+\/src\/.*\.js$/.test(specifier)
  const source = isCompiledName ? specifier.replace(/\.js$/, '.ts') : null
  return nextResolve(source !== null && existsSync(new URL(source)) ? source : specifier, context)
}

export function load(url, context, nextLoad) {
  if (!/^file:[^?]*\.tsx?(\?|$)/.test(url)) return nextLoad(url, context)
  const path = fileURLToPath(url)
  const { code, map, errors } = transformSync(path, readFileSync(path, 'utf8'), settings)
  if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join('\n'))
  const lines = Buffer.from(
    JSON.stringify({ ...map, sources: [url.replace(/\?.*/, '')], sourcesContent: [] }),
  )
  const comment = `//# sourceMappingURL=data:application/json;base64,${lines.toString('base64')}`
  return { format: 'module', source: `${code}\n${comment}`, shortCircuit: true }
}
