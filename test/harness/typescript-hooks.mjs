/** The hook with which Node loads TypeScript in tests. It also rewrites syntax that Node lacks. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'rolldown/utils'

const settings = {
  target: `node${process.versions.node}`,
  tsconfig: false,
  typescript: { onlyRemoveTypeImports: true },
  jsx: { importSource: 'preact' },
  sourcemap: true,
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
