/** A project of a user: third-party packages from its lock file, and Kontiki from its tarball. */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { withLock } from '../rigs/process-lock.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText, root } from '../tidy/tree.ts'

const run = promisify(execFile)
const env = { ...process.env, npm_config_local_prefix: undefined }
const cache = join(root, 'node_modules/.cache/packed')

/**
 * Copies the published files of `npm run pack` into a folder, and returns their paths. It packs
 * only if the clone has changed. As in a publication, files that git does not track are left out.
 */
export async function copyTarballs(folder: string, onlyName?: string): Promise<string[]> {
  mkdirSync(cache, { recursive: true })
  return withLock(`${cache}.lock`, async () => {
    await run(process.execPath, ['scripts/ready.mjs', '--page'], { cwd: root, env })
    const packed = join(cache, await stateOfClone())
    if (!existsSync(packed)) await packInto(packed)
    const names = onlyName === undefined ? readdirSync(packed) : [onlyName]
    for (const name of names) cpSync(join(packed, name), join(folder, name))
    return names.map((name) => join(folder, name))
  })
}

/** Returns a hash that changes with each tracked file, and with each build. */
async function stateOfClone(): Promise<string> {
  const { stdout } = await run('git', ['ls-files', '-z'], { cwd: root, maxBuffer: 2 ** 26 })
  const builds = ['course/dist/.built', 'packages/page/dist/site/index.html']
  const states = [...stdout.split('\0').filter(Boolean), ...builds].map((path) => {
    return `${path} ${statSync(join(root, path), { throwIfNoEntry: false })?.ctimeMs}`
  })
  return hash('sha256', states.join('\n'))
}

/** Replaces the content of the cache. An interrupted call leaves no folder with the final name. */
async function packInto(packed: string): Promise<void> {
  const unfinished = join(cache, 'unfinished')
  rmSync(cache, { recursive: true })
  mkdirSync(unfinished, { recursive: true })
  const options = { cwd: root, env: { ...env, npm_config_offline: 'true' } }
  await run('npm', ['run', 'pack', '--', '--pack-destination', unfinished], options)
  renameSync(unfinished, packed)
}

/** Copies a project into a temporary folder, and installs it there. The caller removes the copy. */
export async function installProject(source: string): Promise<string> {
  const project = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-project-')))
  cpSync(source, project, { recursive: true, filter: (path) => basename(path) !== 'node_modules' })
  const quiet = ['--ignore-scripts', '--no-audit', '--no-fund']
  await run('npm', ['ci', '--prefer-offline', ...quiet], { cwd: project, env })
  await installPackage(project)
  return project
}

/** Copies the tarball into a project, and installs it. Returns the folder of the package. */
export async function installPackage(project: string): Promise<string> {
  const filename = `kontiki-${JSON.parse(readText('package.json')).version}.tgz`
  await copyTarballs(project, filename)
  const installed = join(project, 'node_modules/kontiki')
  mkdirSync(installed, { recursive: true })
  await run('tar', ['-xzf', join(project, filename), '--strip-components', '1', '-C', installed])
  copyDependencies(root, join(installed, 'node_modules'))
  return installed
}

/** Like `installProject`, with a driver if this Node lacks SQLite. */
export async function installWithAllFeatures(source: string): Promise<string> {
  const [project, driver] = await Promise.all([installProject(source), provideDriver()])
  for (const name of driver === null ? [] : ['better-sqlite3', 'bindings', 'file-uri-to-path']) {
    cpSync(join(`${driver}`, '..', name), join(project, 'node_modules', name), { recursive: true })
  }
  return project
}

/** Bundlers do not follow links that leave the project, so the dependencies are copied. */
function copyDependencies(owner: string, modules: string): void {
  const { dependencies = {} } = JSON.parse(readFileSync(join(owner, 'package.json'), 'utf8'))
  for (const name of Object.keys(dependencies)) {
    cpSync(join(root, 'node_modules', name), join(modules, name), { recursive: true })
    copyDependencies(join(root, 'node_modules', name), modules)
  }
}
