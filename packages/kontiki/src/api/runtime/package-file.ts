/** Finds the files that Kontiki loads by their path, and which a bundler therefore leaves out. */
import { existsSync } from 'node:fs'
import { KontikiError } from '../../base/errors.ts'

/** Matches the URL of a module that is inside the package, and not in an application's bundle. */
const unbundledUrlPattern = /^file:.*\/packages\/(kontiki|server|sqlite)\/(dist|src)\//

/**
 * Returns the URL of a file of the package, relative to the `import.meta.url` of the caller.
 * Throws if the caller is in a bundle or a partial copy. `feature` names what needs the file.
 */
export function packageFile(moduleUrl: string | undefined, path: string, feature: string): URL {
  if (moduleUrl !== undefined && unbundledUrlPattern.test(moduleUrl)) {
    const url = new URL(path, moduleUrl)
    if (existsSync(url) || moduleUrl.endsWith('.ts')) return url
    const problem = `${feature} needs files that this copy of the package kontiki lacks`
    const remedy = 'copy the whole package; in Next.js, set outputFileTracingIncludes'
    throw new KontikiError('BUNDLED', 'notApplied', `${problem}; ${remedy}`)
  }
  const problem = `${feature} needs files of the package kontiki, which this bundle lacks`
  const remedy =
    'leave the package out of the bundle, with --external:kontiki for esbuild or ' +
    "serverExternalPackages: ['kontiki'] for Next.js"
  throw new KontikiError('BUNDLED', 'notApplied', `${problem}; ${remedy}`)
}
