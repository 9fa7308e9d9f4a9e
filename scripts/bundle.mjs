// Bundles the built `kontiki` program into one module, and reads the programs of earlier releases.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'

const root = join(import.meta.dirname, '..')
const releases = join(root, 'test/releases')
const suffix = '.mjs.gz'
/** The program and the data of 0.2.1 were recorded under the name of its commit. */
const [numbered, commit] = ['0.2.1', 'acaa8602']

export function releasePath(version) {
  return join(releases, (version === numbered ? commit : version) + suffix)
}

/** Returns the versions of the bundled releases, the oldest first. */
export function bundledReleases() {
  return readdirSync(releases)
    .filter((name) => name.endsWith(suffix))
    .map((name) => name.slice(0, -suffix.length).replace(commit, numbered))
    .sort((one, other) => one.localeCompare(other, 'en', { numeric: true }))
}

/** Returns the text of a bundled release. */
export function readRelease(version) {
  if (bundledReleases().includes(version)) return gunzipSync(readFileSync(releasePath(version)))
  throw new Error(`there is no release ${version}; use one of ${bundledReleases().join(', ')}`)
}

const program = 'packages/server/dist/kontiki.js'

/** Returns the text of a module that needs only Node.js. It lacks the web page and bcrypt. */
export async function bundle() {
  const { build } = await import('rolldown')
  const { output } = await build({
    cwd: root,
    input: program,
    platform: 'node',
    write: false,
    // Tests replace constants, to get a program of another version.
    optimization: { inlineConst: false },
    output: {
      codeSplitting: false,
      comments: false,
      footer: 'await main(process.argv.slice(2))',
    },
  })
  const [{ code, moduleIds }] = output
  const folders = moduleIds.flatMap((id) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(id)?.[0] ?? [])
  return [code, ...[...new Set(folders)].sort().map(licenseOf)].join('\n')
}

function licenseOf(folder) {
  const name = folder.split('node_modules/').at(-1)
  return `/* The license of ${name}:\n\n${readFileSync(join(folder, 'LICENSE'), 'utf8')}*/\n`
}
