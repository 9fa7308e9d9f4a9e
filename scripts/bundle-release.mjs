// Writes the current `kontiki` program and the library to two files in test/releases, where they
// replace those of the release before. It publishes nothing.
//
//   npm run tool -- bundle-release             for a new version
//   npm run tool -- bundle-release --replace   again, as long as that version is not published
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { releaseVersion } from 'kontiki/internal/base/versions.js'
import { bundle, lastRelease, releasePath } from './bundle.mjs'
import { helpIfAsked } from './help.mjs'

helpIfAsked(import.meta.url)

const path = releasePath(releaseVersion)
if (existsSync(path) && !process.argv.includes('--replace')) {
  console.error(`${path} exists; raise the version, or use --replace if it is not published`)
  process.exit(1)
}

/** Returns an archive of the compiled library. A bundle could not start threads or processes. */
function libraryArchive() {
  const cwd = join(import.meta.dirname, '..')
  const files = ['packages/kontiki/dist', 'packages/sqlite/dist'].flatMap((dist) => {
    const names = readdirSync(join(cwd, dist), { recursive: true })
    return names.filter((name) => name.endsWith('.js')).map((name) => join(dist, name))
  })
  return execFileSync('tar', ['-cf', '-', 'package.json', ...files], { cwd, maxBuffer: 2 ** 26 })
}

const libraryBeside = (program) => program.replace(/mjs\.gz$/, 'library.tar.gz')
const texts = { [path]: await bundle(), [libraryBeside(path)]: libraryArchive() }
const replaced = releasePath(lastRelease)
for (const file of [replaced, libraryBeside(replaced)]) rmSync(file)
for (const [file, text] of Object.entries(texts)) {
  const bytes = gzipSync(text, { level: 9 })
  writeFileSync(file, bytes)
  console.log(`${file}: ${bytes.length} bytes`)
}
