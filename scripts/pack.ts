/**
 * Packs a copy of `kontiki` without the parts that only a clone needs. Arguments go to `npm pack`.
 * The clone's manifest cannot be shipped: an installation from a git URL needs `prepare`, `private`
 * and `workspaces`, but npm warns about the first, and does not publish with the second.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'

const forContributors = /^(ARCHITECTURE|CONTRIBUTING|bench|scripts|docs\/(decisions|internals))\b/
/** The pages among those that users need too, or that help texts and errors name. */
const forUsers =
  /\/(0060|linearizability|performance|platforms|scenarios|simulation|snapshots|storage|torture)\b/
const isOmitted = (path: string): boolean => forContributors.test(path) && !forUsers.test(path)

function pack(...args: string[]): string {
  const words = [`${process.env.npm_execpath}`, 'pack', '--quiet', ...args]
  return execFileSync(process.execPath, words, { encoding: 'utf8', maxBuffer: Infinity })
}

function withoutDeadLinks(page: string): string {
  return readFileSync(page, 'utf8').replace(/\[([^[\]]+)\]\(([^)#]+)[^)]*\)/g, (link, text, to) => {
    const path = posix.join(page, '..', to)
    return isOmitted(path) ? `${text} (\`${path}\` in the repository)` : link
  })
}

const copy = mkdtempSync(join(tmpdir(), 'kontiki-pack-'))
process.on('exit', () => rmSync(copy, { recursive: true }))
const listed = Object.values<{ files: { path: string }[] }>(JSON.parse(pack('--dry-run', '--json')))
for (const { path } of listed.flatMap(({ files }) => files).filter((one) => !isOmitted(one.path))) {
  cpSync(path, join(copy, path))
  if (path.endsWith('.md')) writeFileSync(join(copy, path), withoutDeadLinks(path))
}
const forClones = ['private', 'workspaces', 'scripts', 'devDependencies', 'kontiki-source']
const shipped = (key: string, value: unknown) => (forClones.includes(key) ? undefined : value)
const manifest = JSON.parse(readFileSync('package.json', 'utf8'), shipped)
writeFileSync(join(copy, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
process.stdout.write(pack(copy, ...process.argv.slice(2)))
