/**
 * The files of the page. The installed package contains them. In a clone, Vite builds them in the
 * background if they are missing or older than the code, which takes some seconds.
 */
import { type ChildProcess, execFile } from 'node:child_process'
import { existsSync, renameSync, rmSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { setPriority } from 'node:os'
import { extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const repository = fileURLToPath(new URL('../../../../', import.meta.url))
const isClone = existsSync(join(repository, 'packages/page', 'vite.config.ts'))
const sitePath = join(repository, 'packages/page', 'dist/site')

const contentTypes: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
}

const waitingPage = `<!doctype html>
<title>Kontiki</title>
<style>:root { color-scheme: light dark; font: 16px system-ui; padding: 15vh 10vw }</style>
<p>The page is being built. This takes a few seconds, once.</p>
<script>setTimeout(() => location.reload(), 500)</script>`

/** Returns when a file was written, or 0 if it does not exist. */
function modifiedAtMs(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
}

export class Site {
  #buildProcess: ChildProcess | null = null
  #buildError: string | null = null
  #isBuildChecked = false
  /** Attributes of the page's root element, which list the features that this server offers. */
  readonly #attributes: string

  /** `words` are the commands that the page can send, such as `kill`. */
  constructor(words: readonly string[], hasConsole: boolean) {
    this.#attributes = `data-cluster="${words.join(' ')}"${hasConsole ? ' data-console' : ''}`
    // A console is built only on its first request, since most consoles are never opened.
    if (!hasConsole) this.#buildIfOutdated()
  }

  #buildIfOutdated(): void {
    if (!isClone || this.#isBuildChecked) return
    this.#isBuildChecked = true
    const codeBuiltAt = modifiedAtMs(join(repository, 'course/dist/.built'))
    if (modifiedAtMs(join(sitePath, 'index.html')) <= codeBuiltAt) void this.#buildFiles()
  }

  async #buildFiles(): Promise<void> {
    const vite = join(repository, 'node_modules/vite/bin/vite.js')
    // Build in a temporary folder and rename it, because another demo may be building too.
    const output = `${sitePath}-${process.pid}`
    const options = ['--outDir', output, '--emptyOutDir', '--logLevel', 'error']
    try {
      const build = promisify(execFile)(
        process.execPath,
        [vite, 'build', 'packages/page', ...options],
        {
          cwd: repository,
          env: { ...process.env, NODE_ENV: 'production' },
        },
      )
      this.#buildProcess = build.child
      // Lower the build's priority, so that it does not slow down the Raft servers.
      if (build.child.pid !== undefined) setPriority(build.child.pid, 19)
      await build
      rmSync(sitePath, { recursive: true, force: true })
      renameSync(output, sitePath)
    } catch (error) {
      this.#buildError = `The page could not be built. Try npm run page:build. ${error}`
      rmSync(output, { recursive: true, force: true })
    }
    this.#buildProcess = null
  }

  async answer(path: string, response: ServerResponse): Promise<void> {
    this.#buildIfOutdated()
    if (this.#buildError !== null) return endResponse(response, 500, this.#buildError)
    if (this.#buildProcess !== null) return endResponse(response, 200, waitingPage, 'text/html')
    const name = path === '/' ? '/index.html' : path
    const type = contentTypes[extname(name)]
    if (type === undefined || !/^(\/assets)?\/[\w-][\w.-]*$/.test(name)) {
      return endResponse(response, 404, 'There is no such file.')
    }
    try {
      const text = await readFile(join(sitePath, name), 'utf8')
      const shown = text.replace('id="page"', `id="page" ${this.#attributes}`)
      endResponse(response, 200, name === '/index.html' ? shown : text, type)
    } catch {
      endResponse(response, 404, 'There is no such file.')
    }
  }

  close(): void {
    this.#buildProcess?.kill('SIGKILL')
  }
}

/** Ends a response with a text. */
export function endResponse(
  response: ServerResponse,
  status: number,
  text: string,
  type = 'text/plain',
): void {
  response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(text)
}
