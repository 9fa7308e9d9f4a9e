/** A project of a user: third-party packages from its lock file, and Kontiki from its tarball. */
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { provideDriver } from '../../scripts/sqlite/driver.ts'
import { root } from '../tidy/tree.ts'

const run = promisify(execFile)
const env = { ...process.env, npm_config_local_prefix: undefined }

/** Copies a project into a temporary folder, and installs it there. The caller removes the copy. */
export async function installProject(source: string): Promise<string> {
  const project = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-project-')))
  cpSync(source, project, { recursive: true, filter: (path) => basename(path) !== 'node_modules' })
  const quiet = ['--ignore-scripts', '--no-audit', '--no-fund']
  await run('npm', ['ci', '--prefer-offline', ...quiet], { cwd: project, env })
  await installPackage(project)
  return project
}

/** Packs this clone, and installs the tarball in a project. Returns the folder of the package. */
export async function installPackage(project: string): Promise<string> {
  const pack = ['pack', '--json', '--ignore-scripts', '--pack-destination', project]
  const { stdout } = await run('npm', pack, { cwd: root, env, maxBuffer: 2 ** 26 })
  const [{ filename }] = JSON.parse(stdout) as [{ filename: string }]
  const installed = join(project, 'node_modules/kontiki')
  mkdirSync(installed, { recursive: true })
  await run('tar', ['-xzf', join(project, filename), '--strip-components', '1', '-C', installed])
  copyDependencies(root, join(installed, 'node_modules'))
  return installed
}

/** Like `installProject`, with the console's page, and with a driver if this Node lacks SQLite. */
export async function installWithAllFeatures(source: string): Promise<string> {
  await run(process.execPath, ['scripts/ready.mjs', '--page'], { cwd: root, env })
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
