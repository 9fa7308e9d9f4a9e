// Prepares a clone to run: installs the packages of the lock file and builds, each only if
// necessary. With --install-only it does not build. With --page it also builds the page, and with
// --tools it also compiles the scripts, rigs and benchmarks. It has no dependencies, since it runs
// before the installation.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
/** npm's own list of the installed packages. */
const installed = join(root, 'node_modules/.package-lock.json')
const built = join(root, 'course/dist/.built')

const [major, minor] = process.versions.node.split('.').map(Number)
if (major < 20 || (major === 20 && minor < 19)) {
  console.error(`kontiki needs Node 20.19 or later; this is ${process.version}`)
  process.exit(1)
}

function run(command, args, what) {
  if (what !== undefined) console.error(`kontiki: ${what}`)
  const options = { cwd: root, stdio: ['ignore', 2, 'inherit'] }
  // On Windows, npm is a batch file, which needs a shell. A shell would split paths at spaces.
  const result =
    command === 'npm'
      ? spawnSync([command, ...args].join(' '), { ...options, shell: true })
      : spawnSync(command, args, options)
  if (result.status !== 0) process.exit(1)
}

/**
 * Returns whether all packages of the lock file are installed. Packages for other platforms are
 * optional, and npm leaves them out.
 */
function isInstalled() {
  if (!existsSync(installed)) return false
  const [wanted, found] = [join(root, 'package-lock.json'), installed].map(
    (path) => JSON.parse(readFileSync(path, 'utf8')).packages,
  )
  return Object.entries(wanted).every(([path, { integrity, optional = false }]) => {
    if (!path.startsWith('node_modules/')) return true
    return path in found ? found[path].integrity === integrity : optional
  })
}

if (!isInstalled()) {
  // An installation from a git URL passes its own settings on, such as --global.
  const settings = ['--global=false', '--include=dev', '--ignore-scripts']
  const quiet = ['--no-fund', '--no-audit', '--loglevel=error']
  run('npm', ['ci', ...settings, ...quiet], 'installing from package-lock.json')
}

if (process.argv.includes('--install-only')) process.exit(0)

function newest(path) {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (!stat?.isDirectory()) return stat?.mtimeMs ?? 0
  return Math.max(
    stat.mtimeMs,
    ...readdirSync(path)
      .filter((name) => name !== 'generated')
      .map((name) => newest(join(path, name))),
  )
}

const { workspaces } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const parts = ['src', 'proto', 'vite', 'package.json', 'tsconfig.json', 'tsconfig.pure.json']
const sources = [
  ...workspaces.flatMap((workspace) => parts.map((part) => `${workspace}/${part}`)),
  ...['package.json', 'tsconfig.json', 'tsconfig.base.json', 'scripts/build.mjs', installed],
]
const changed = Math.max(...sources.map((path) => newest(resolve(root, path))))
if (!existsSync(built) || statSync(built).mtimeMs < changed) {
  run(process.execPath, [join(root, 'scripts/build.mjs')], 'building')
}

if (process.argv.includes('--tools')) {
  run(process.execPath, ['node_modules/typescript-native/bin/tsc', '-b', 'tsconfig.tools.json'])
}

const page = join(root, 'packages/page', 'dist/site/index.html')
if (process.argv.includes('--page') && newest(page) <= newest(built)) {
  const vite = join(root, 'node_modules/vite/bin/vite.js')
  process.env.NODE_ENV = 'production'
  run(process.execPath, [vite, 'build', 'packages/page', '--logLevel=error'], 'building the page')
}
