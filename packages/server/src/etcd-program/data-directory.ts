/** Recognizes what the `--data-dir` of `kontiki-etcd` contains, without reading its log. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { readTextFile } from 'kontiki/internal/disk'
import { clusterRecordName } from 'kontiki/internal/storage'

/** `backup`: the directory was restored, and has not founded its cluster yet. */
export function contentOf(dataDir: string): 'nothing' | 'backup' | 'member' {
  if (!existsSync(join(dataDir, clusterRecordName))) return 'nothing'
  return textIn(dataDir, clusterRecordName, 'backup') === null ? 'member' : 'backup'
}

/** Whether a directory determines the members. The flags for a first start then have no effect. */
export function hasData(dataDir: string): boolean {
  return contentOf(dataDir) === 'member'
}

/** Returns the id of the server that a directory belongs to. */
export function storedIdIn(dataDir: string): string | null {
  return textIn(dataDir, 'identity.json', 'serverId')
}

function textIn(dataDir: string, file: string, field: string): string | null {
  try {
    const value: unknown = JSON.parse(readTextFile(join(dataDir, file)))[field]
    return typeof value === 'string' ? value : null
  } catch {
    // The server reports a damaged file when it opens the directory.
    return null
  }
}
