/** Where the check keeps its files. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The root of the repository. */
export const clone: string = fileURLToPath(new URL('../../..', import.meta.url))

export interface Folders {
  /** Kubernetes and CoreDNS. Later runs reuse this folder, and the next two. */
  readonly programs: string
  readonly node: string
  readonly debian: string
  /** The unpacked images of the last build. */
  readonly images: string
  /** The logs of the last run. */
  readonly logs: string
  /** Everything that is deleted at the end of a run. */
  readonly scratch: string
}

export function foldersIn(folder: string): Folders {
  return {
    programs: join(folder, 'programs'),
    node: join(folder, 'node'),
    debian: join(folder, 'debian'),
    images: join(folder, 'images'),
    logs: join(folder, 'logs'),
    scratch: join(folder, 'scratch'),
  }
}
