/**
 * `npm run tool -- lint-changed` checks the files that differ from the branch `main`, or are new.
 * It leaves out the compiler and the rule `noFloatingPromises`, which both read the whole project
 * first. Arguments go to `biome check`, such as `--write`.
 */
import { execFileSync, spawnSync } from 'node:child_process'

function git(...args: string[]): string {
  return execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })
}

// A clone of another branch has `main` only at its remote, and a shallow clone may lack both.
const branches = ['refs/heads/main', 'refs/remotes/origin/main']
const base = git('for-each-ref', '--count=1', '--format=%(refname)', ...branches).trim() || 'HEAD'
const changed = git('diff', '-z', '--name-only', '--diff-filter=d', '--merge-base', base)
const added = git('ls-files', '-z', '--others', '--exclude-standard')
const files = (changed + added).split('\0').filter((path) => path !== '')

if (files.length === 0) console.log(`No file differs from ${base}.`)
else {
  const biome = ['node_modules/@biomejs/biome/bin/biome', 'check', '--config-path=biome.quick.json']
  const args = [...biome, '--no-errors-on-unmatched', ...process.argv.slice(2), '--', ...files]
  process.exitCode = spawnSync(process.execPath, args, { stdio: 'inherit' }).status ?? 1
}
