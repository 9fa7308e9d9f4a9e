// Loads a built program. If it is not built, prints how to do that.
import { existsSync } from 'node:fs'
import { constants } from 'node:os'
import { basename } from 'node:path'
import zlib from 'node:zlib'

/**
 * Loads the module at `path` in a package's folder `dist`. Its bundle in bin/dist loads in a third
 * of the time. Without that folder, as in a copy with a mutant, the compiled files themselves run.
 */
export async function load(path, folder = 'course') {
  if (process.pid === 1) exitOnUnhandledSignals()
  const compiled = new URL(`../${folder}/dist/${path}`, import.meta.url)
  const bundled = new URL(`dist/${basename(path)}`, import.meta.url)
  if (zlib.crc32 === undefined) {
    console.error(`kontiki needs Node.js 20.19, 22.12 or later; this is ${process.version}`)
    process.exit(1)
  }
  if (!existsSync(compiled)) {
    process.stderr.write('kontiki: this copy is not built yet; build it with: npm run build\n')
    process.exit(1)
  }
  return import((existsSync(bundled) ? bundled : compiled).href)
}

/**
 * Linux discards a signal for process 1 of a container unless that process handles it. A program
 * would then miss a request to stop while it loads, and a command without handlers always would.
 */
function exitOnUnhandledSignals() {
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.on(signal, () => {
      const hasOwnHandler = process.listenerCount(signal) > 1
      if (!hasOwnHandler) process.exit(128 + constants.signals[signal])
    })
  }
}
