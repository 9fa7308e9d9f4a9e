/** Warns of a Node.js version that is too old. Only functions that need a newer one throw. */
import zlib from 'node:zlib'
import { warnOnce } from './warnings.ts'

function runtimeTooOldText(): string {
  const { bun, deno, node } = process.versions
  if (bun !== undefined) return `Kontiki needs Bun 1.4 or later; this is ${bun}`
  if (deno !== undefined) return `Kontiki needs Deno 2.7 or later; this is ${deno}`
  return `Kontiki needs Node.js 20.19, 22.12 or later; this is ${node}`
}

/** Returns a function of the runtime. Throws if the runtime lacks it. */
export function requireRuntimeFeature<Feature>(feature: Feature | undefined): Feature {
  if (feature === undefined) throw new Error(runtimeTooOldText())
  return feature
}

/** `zlib.crc32`. A named import would fail with an obscure syntax error on an old runtime. */
export const crc32: typeof zlib.crc32 = requireRuntimeFeature(zlib.crc32)

export function warnOfOldRuntime(): void {
  if (!/^1\.[0-3]\./.test(process.versions.bun ?? '')) return
  warnOnce(
    'KONTIKI_OLD_RUNTIME',
    `${runtimeTooOldText()}, on which members with a secret cannot connect`,
  )
}
