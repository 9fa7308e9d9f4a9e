/** Installs the runtimes: Node from conda-forge, and Bun, Deno and Yarn from their makers. */
import { execFileSync, execSync, spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { provideDriver } from '../sqlite/driver.ts'

export const root: string = join(import.meta.dirname, '../../..')
const tools = join(root, 'test/rigs/runtimes/tools')
const downloads = join(root, 'node_modules/.cache/runtimes')

export interface Runtime {
  /** The command that runs a file. */
  readonly command: readonly string[]
  readonly env?: NodeJS.ProcessEnv
  /** Installs kontiki.tgz in the project, instead of npm. */
  install?(): void
}

/** Each function gets an empty project, and throws if this machine cannot have the runtime. */
export const runtimes: Readonly<Record<string, (project: string) => Runtime>> = {
  present: () => ({ command: [process.execPath] }),
  node20: () => ({ command: [node('20')] }),
  node22: () => ({ command: [node('22')] }),
  node24: () => ({ command: [node('24')] }),
  newest: () => ({ command: [node('')] }),
  yarn,
  bun: () => ({ command: [binary('@oven', join('bin', 'bun'))], env: { DO_NOT_TRACK: '1' } }),
  deno: () => ({
    command: [binary('@deno', 'deno'), 'run', '--allow-all'],
    env: { DENO_NO_UPDATE_CHECK: '1' },
  }),
  wine,
}

/** Makes a folder that is removed when this process ends. */
export function temporaryFolder(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-runtimes-')))
  // The exit also ends the programs, which have process groups of their own.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 10 }))
  return folder
}

/** Uses a shell, because npm is a batch file on Windows. */
export function npm(cwd: string, args: string): string {
  const env = { ...process.env, npm_config_local_prefix: undefined }
  const command = `npm ${args} --ignore-scripts --no-audit --no-fund --loglevel=error`
  return execSync(command, { cwd, env, encoding: 'utf8' }).trim()
}

/** Adds better-sqlite3 if this version of Node needs it. Returns false if there is none for it. */
export async function addDriver(project: string, major: number): Promise<boolean> {
  if (major >= 24) return true
  // Version 13 includes its binaries, but needs Node 22. Version 12 is compiled for this process.
  const canCompile = process.versions.node.startsWith(`${major}.`) && process.platform !== 'win32'
  const driver = major >= 22 ? tool('better-sqlite3') : canCompile ? await provideDriver() : null
  if (driver !== null) symlinkSync(driver, join(project, 'node_modules/better-sqlite3'), 'junction')
  return driver !== null
}

let hasTools = false

export function tool(path: string): string {
  // Unlike `npm ci`, this keeps the packages that already match the lock file. Without --force,
  // npm refuses a package for WebAssembly.
  if (!hasTools) npm(tools, 'install --force --no-save --include=dev --prefix .')
  hasTools = true
  return join(tools, 'node_modules', path)
}

/** Returns a program of the package that npm has chosen for this machine. */
function binary(scope: string, path: string): string {
  return join(tool(scope), readdirSync(tool(scope)).sort()[0] ?? '', path)
}

function node(major: string): string {
  if (process.versions.node.startsWith(`${major}.`)) return process.execPath
  // The newest version is looked up again each month.
  const name = major || new Date().toISOString().slice(0, 7)
  return fromConda(`node-${name}`, join('bin', 'node'), major === '' ? 'nodejs' : `nodejs=${major}`)
}

function fromConda(name: string, program: string, ...args: string[]): string {
  const prefix = join(downloads, name)
  const create = ['create', '--yes', '--prefix', prefix, '--channel', 'conda-forge', ...args]
  if (!existsSync(join(prefix, program))) execFileSync('micromamba', create, { stdio: 'pipe' })
  return join(prefix, program)
}

function yarn(project: string): Runtime {
  const [program, script] = [node('24'), tool('@yarnpkg/cli-dist/bin/yarn.js')]
  const env = {
    YARN_ENABLE_TELEMETRY: '0',
    YARN_GLOBAL_FOLDER: join(project, '../yarn-cache'),
    YARN_NPM_REGISTRY_SERVER: npm(project, 'config get registry'),
  }
  const install = (): void => {
    writeFileSync(join(project, 'yarn.lock'), '')
    const options = { cwd: project, env: { ...process.env, ...env } }
    execFileSync(program, [script, 'add', 'kontiki@file:./kontiki.tgz'], options)
  }
  return { command: [program, script, 'node'], env, install }
}

export function wine(project: string): Runtime {
  if (spawnSync('wine', ['--version']).error !== undefined) {
    if (process.getuid?.() !== 0) throw new Error('install the packages wine and wine64')
    execSync('apt-get update -qq && apt-get install -y -qq --no-install-recommends wine wine64')
  }
  const program = fromConda('windows', 'node.exe', '--platform', 'win-64', 'nodejs=22')
  // Under Wine 8, a socket cannot connect after this call, also without Kontiki.
  const preload = join(project, 'no-keep-alive.cjs')
  writeFileSync(
    preload,
    "require('net').Socket.prototype.setKeepAlive = function () { return this }",
  )
  const env = {
    WINEPREFIX: join(project, 'wine-prefix'),
    WINEDEBUG: '-all',
    WINEDLLOVERRIDES: 'mscoree,mshtml,winemenubuilder.exe=',
    NODE_OPTIONS: `--require "Z:${preload}"`,
    NODE_EXTRA_CA_CERTS: undefined,
  }
  const options = { env: { ...process.env, ...env }, stdio: 'ignore' } as const
  // This ends only the programs of this prefix, before its folder is removed.
  process.prependListener('exit', () => spawnSync('wineserver', ['-k'], options))
  // By default, Wine's server ends with its last program, and one that starts just then fails.
  mkdirSync(env.WINEPREFIX)
  execFileSync('wineserver', ['--persistent=600'], options)
  execFileSync('wine', ['winecfg', '-v', 'win10'], options)
  // Under Wine, Node cannot write to a pipe of Linux.
  const script = ': >output; wine "$0" "$@" >output 2>&1 & tail -n +1 -f --pid $! output; wait $!'
  return { command: ['sh', '-c', script, program], env }
}
