/** The driver programs for other systems. They answer each line of JSON with another one. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'

/** The folder in which Debian's packages install the Go sources. */
const sources = process.env.GOPATH ?? '/usr/share/gocode'

/** Longer than any measurement. */
const answerTimeoutMs = 24 * 60 * 60_000

/** The other system cannot be measured here. The message explains how to install it. */
export class MissingPeer extends Error {}

/**
 * Builds the driver in `peers/NAME`, and returns its path.
 * @throws {MissingPeer}
 */
export function buildDriver(name, { source, packages }) {
  const install = `install it with: apt-get install -y --no-install-recommends ${packages}`
  if (!existsSync(join(sources, 'src', source))) {
    throw new MissingPeer(`the sources of ${name} are not under ${sources}; ${install}`)
  }
  const directory = join(tmpdir(), 'kontiki-bench-peers')
  mkdirSync(directory, { recursive: true })
  const program = join(directory, name)
  const env = {
    ...process.env,
    GO111MODULE: 'off',
    GOPATH: sources,
    GOFLAGS: '',
    // go-dqlite links with this flag, which older versions of Go do not accept by default.
    CGO_LDFLAGS_ALLOW: '-Wl,-z,now',
    GOCACHE: join(directory, 'cache'),
  }
  try {
    const cwd = fileURLToPath(new URL(`./${name}`, import.meta.url))
    execFileSync('go', ['build', '-o', program, '.'], { cwd, env, stdio: 'pipe' })
  } catch (error) {
    if (error.code === 'ENOENT') throw new MissingPeer(`there is no Go compiler; ${install}`)
    throw new MissingPeer(`the driver of ${name} does not build: ${String(error.stderr).trim()}`)
  }
  return program
}

export class LineProcess extends Program {
  #asked = 0
  #answers = new Map()

  constructor(program, parameters) {
    super([program, ...parameters], { onLine: (line) => console.error(line) })
    // An answer with its latencies can be longer than the output that a program keeps.
    let rest = ''
    this.child.stdout.prependListener('data', (text) => {
      const lines = text.split('\n')
      lines[0] = rest + lines[0]
      rest = lines.pop()
      for (const reply of lines.map((line) => JSON.parse(line))) this.#answers.set(reply.id, reply)
      this.stdout = ''
    })
  }

  async ask(ask, more = {}) {
    const id = ++this.#asked
    this.type(JSON.stringify({ id, ask, ...more }))
    const { answer } = await this.find('an answer', () => this.#answers.get(id), answerTimeoutMs)
    this.#answers.delete(id)
    return answer
  }
}
