// Writes the current `kontiki` program to a file in test/releases, where the tests of later
// versions find it. It publishes nothing.
//
//   npm run release:bundle                for a new version
//   npm run release:bundle -- --replace   again, as long as that version is not published
import { existsSync, writeFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import { releaseVersion } from 'kontiki/internal/base/versions.js'
import { bundle, releasePath } from './bundle.mjs'
import { helpIfAsked } from './help.mjs'

helpIfAsked(import.meta.url)

const path = releasePath(releaseVersion)
if (existsSync(path) && !process.argv.includes('--replace')) {
  console.error(`${path} exists; raise the version, or use --replace if it is not published`)
  process.exit(1)
}
const bytes = gzipSync(await bundle(), { level: 9 })
writeFileSync(path, bytes)
console.log(`${path}: ${bytes.length} bytes`)
