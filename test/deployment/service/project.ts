/** The example service as a user gets it: copied out of the tarball, and installed by npm. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, type TestContext } from 'vitest'
import { installPackage } from '../../harness/packed-project.ts'
import { Program } from '../../harness/running.ts'

/** Runs a command in the project, expects its success, and returns its output. */
export async function runIn(project: string, ...command: string[]): Promise<string> {
  const env = { npm_config_local_prefix: undefined, NO_COLOR: '1' }
  const { status, stdout, stderr } = await new Program(command, { cwd: project, env }).ended
  expect(status, stdout + stderr).toBe(0)
  return stdout
}

/** With `NEWEST=1`, the newest version of each dependency replaces that of the lock file. */
export async function installService({ skip }: TestContext): Promise<string> {
  skip(Number.parseInt(process.versions.node, 10) < 24, 'the service needs Node 24')
  const project = mkdtempSync(join(tmpdir(), 'kontiki-service-'))
  onTestFinished(() => rmSync(project, { recursive: true, force: true, maxRetries: 5 }))
  cpSync(join(await installPackage(project), 'examples/service'), project, { recursive: true })
  rmSync(join(project, 'node_modules'), { recursive: true })

  const tarball = readdirSync(project).find((name) => name.endsWith('.tgz'))
  const install = ['npm', 'install', '--ignore-scripts', '--no-audit', `./${tarball}`]
  if (process.env.NEWEST === '1') {
    const manifest = JSON.parse(readFileSync(join(project, 'package.json'), 'utf8'))
    const names = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies })
    rmSync(join(project, 'package-lock.json'))
    await runIn(project, ...install, ...names.map((name) => `${name}@latest`))
  } else {
    expect(readdirSync(project)).toContain('package-lock.json')
    await runIn(project, ...install, '--prefer-offline')
  }
  return project
}

export type Edit = readonly [file: string, before: string, after: string]

/** Writes a version of the service: a folder beside `src`, with these edits. */
export function writeVersion(project: string, version: string, edits: readonly Edit[]): void {
  cpSync(join(project, 'src'), join(project, version), { recursive: true })
  for (const [file, before, after] of edits) {
    const path = join(project, version, file)
    const text = readFileSync(path, 'utf8')
    expect(text).toContain(before)
    writeFileSync(path, text.replace(before, after))
  }
}
