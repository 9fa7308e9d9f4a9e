/**
 * The source folders of all packages. A package's tsconfig.pure.json lists the folders that do not
 * use Node; some of these are also synchronous.
 */
import { join } from 'node:path'
import ts from 'typescript'
import { exists, readText } from './tree.ts'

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
const synchronous = /\/(base|raft|alpo|state-machine|store\/machine|wire|linearizability)$/

export type FolderKind = 'synchronous' | 'platform-free' | 'node'

function pureFolders(of: string): string[] {
  const path = `${of}/tsconfig.pure.json`
  if (!exists(path)) return []
  const { config } = ts.parseConfigFileTextToJson(path, readText(path))
  return (config as { include: string[] }).include.map((folder) => `${of}/${folder}`)
}

const pure = packages.flatMap(pureFolders)

export function kindOf(folder: string): FolderKind {
  if (!pure.some((one) => `${folder}/`.startsWith(`${one}/`))) return 'node'
  return synchronous.test(folder) ? 'synchronous' : 'platform-free'
}

/** The source folder of a file, such as `packages/kontiki/src/consensus/raft` or `course/src`. */
export function folderOf(path: string): string {
  const inPart = /^packages\/kontiki\/src\/(?!base\/)[^/]+\/[^/]+(?=\/)/.exec(path)
  if (inPart !== null) return inPart[0]
  return /^.*?\/src(\/[^/]+(?=\/))?/.exec(path)?.[0] ?? path
}

/** The package of a file: `packages/kontiki`. */
export function packageOf(path: string): string | null {
  return packages.find((folder) => path.startsWith(`${folder}/`)) ?? null
}

/** The parts of the library, from the lowest to the highest. */
export const parts: readonly string[] = ['base', 'consensus', 'cluster', 'api', 'store']

/** The part of a file of the library. Null for its entries, and for other packages. */
export function partOf(path: string): string | null {
  return /^packages\/kontiki\/src\/([^/]+)\//.exec(path)?.[1] ?? null
}
