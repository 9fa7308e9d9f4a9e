/**
 * The source folders of all packages. A package's tsconfig.pure.json lists the folders that do not
 * use Node; some of these are also synchronous.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { exists, readText, root } from './tree.ts'

interface Entry {
  readonly 'kontiki-source'?: string
  readonly require?: { readonly 'module-sync': string }
}

interface PackageFile {
  readonly name: string
  readonly bin?: Readonly<Record<string, string>>
  readonly exports?: Readonly<Record<string, Entry>>
  readonly dependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
  readonly devDependencies?: Readonly<Record<string, string>>
  readonly workspaces?: readonly string[]
}

const packageFiles = new Map<string, PackageFile>()

export function packageFile(folder: string): PackageFile {
  const known = packageFiles.get(folder)
  if (known !== undefined) return known
  const file = JSON.parse(readText(join(folder, 'package.json'))) as PackageFile
  packageFiles.set(folder, file)
  return file
}

/** The folders of all packages, such as `packages/kontiki`. */
export const packages: readonly string[] = packageFile('.').workspaces ?? []

/** Only compute: no platform, no clock, no randomness, nothing asynchronous. */
const synchronous = new Set([
  ...['base', 'raft', 'alpo', 'state-machine', 'store', 'wire', 'linearizability'],
])

export type FolderKind = 'synchronous' | 'platform-free' | 'node'

function pureFolders(of: string): string[] {
  const path = `${of}/tsconfig.pure.json`
  if (!exists(path)) return []
  const { config } = ts.parseConfigFileTextToJson(path, readText(path))
  return (config as { include: string[] }).include.map((folder) => `${of}/${folder}`)
}

const pure = new Set(packages.flatMap(pureFolders))

export function kindOf(folder: string): FolderKind {
  if (!pure.has(folder)) return 'node'
  return synchronous.has(folder.split('/').at(-1) ?? '') ? 'synchronous' : 'platform-free'
}

/** The source folder of a file: `packages/kontiki/src/raft`, or `course/src` for a file in it. */
export function folderOf(path: string): string {
  return /^.*?\/src(\/[^/]+(?=\/))?/.exec(path)?.[0] ?? path
}

/** The package of a file: `packages/kontiki`. */
export function packageOf(path: string): string | null {
  return packages.find((folder) => path.startsWith(`${folder}/`)) ?? null
}

/** All source folders that contain files or folders. */
export function sourceFolders(): string[] {
  return packages.flatMap((folder) => {
    const items = readdirSync(join(root, folder, 'src'), { withFileTypes: true })
    return items.filter((item) => item.isDirectory()).map((item) => `${folder}/src/${item.name}`)
  })
}
